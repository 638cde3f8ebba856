"""The axes of the frameworks of Java."""

from shapes import Habit, Shape

HABITS: list[Habit] = []
SAMPLES: list[Shape] = []
