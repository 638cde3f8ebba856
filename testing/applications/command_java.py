"""The command that starts a Java interpreter. Maven has built it, and has listed its dependencies."""

import os
from pathlib import Path

_BUILD = Path(__file__).parents[2] / "target/java/applications"
_QUICK_START = ("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData")


def command(name: str) -> list[str]:
    build = Path(os.environ.get("LEASEHOLD_TEST_JAVA_INTERPRETERS", _BUILD))
    class_path = f"{build / 'classes'}:{(build / 'classpath').read_text()}"
    # Each JVM would otherwise unpack its own copy of the library.
    library = Path(os.environ["LEASEHOLD_TEST_HARNESS"]).with_name("libleasehold_java.so")
    return ["java", *_QUICK_START, f"-Dleasehold.library={library}", "-cp", class_path, "applications.Main", name]
