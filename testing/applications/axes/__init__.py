"""The axes that only some frameworks have. Each language's module lists its `HABITS`, and its fixed `SAMPLES`."""

from axes import java, node, python, rust

BY_LANGUAGE = {"java": java, "node": node, "python": python, "rust": rust}
