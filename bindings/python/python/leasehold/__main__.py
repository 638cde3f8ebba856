"""`python -m leasehold`: runs the `leasehold` executable that was installed with this package."""

import os
import sys
from importlib.metadata import files

from leasehold import _sys


def main() -> None:
    """Replaces this process with the executable, which must be able to execute itself again."""
    if not _sys.HAS_COMMAND:
        sys.exit("leasehold: the command does not run on Windows, where this package is only a library; use it in WSL")
    for file in files("leasehold") or []:
        if file.name == "leasehold" and file.parent.name == "bin":
            path = os.path.realpath(str(file.locate()))
            os.execv(path, [path, *sys.argv[1:]])
    sys.exit("leasehold: the executable is missing from this installation; install the package again")


if __name__ == "__main__":
    main()
