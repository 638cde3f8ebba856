"""The axes of the frameworks of Node.js."""

from shapes import Habit, Shape

HABITS: list[Habit] = []
SAMPLES: list[Shape] = []
