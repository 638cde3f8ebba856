"""The axes of the frameworks of Python."""

from shapes import Habit, Shape

HABITS: list[Habit] = []
SAMPLES: list[Shape] = []
