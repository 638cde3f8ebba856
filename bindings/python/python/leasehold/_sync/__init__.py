"""The blocking API, which the package exports."""
