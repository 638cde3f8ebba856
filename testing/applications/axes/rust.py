"""The axes of the frameworks of Rust."""

from shapes import Habit, Shape

HABITS: list[Habit] = []
SAMPLES: list[Shape] = []
