"""The tests' files. They lie in $CAPSTAN_TEST_MOUNT, a mount with the option batch, if that is set.

Then $CAPSTAN_BIN is the program, and $CAPSTAN_CONF the cluster's configuration.
"""

import os
import random
import subprocess
import tempfile
import unittest
from pathlib import Path

MOUNT = os.environ.get("CAPSTAN_TEST_MOUNT", "")
FILES = 600


def contents(index: int) -> bytes:
    size = 110_000 if index % 50 == 0 else 4 + index * 13
    return index.to_bytes(4, "big") + random.Random(index).randbytes(size - 4)


def name(index: int) -> str:
    return f"c{index % 7}/s{index}"


def command(*args: str) -> str:
    program = os.environ["CAPSTAN_BIN"]
    return subprocess.run([program, *args], check=True, stdout=subprocess.PIPE, text=True).stdout


def metric(*parts: str) -> int:
    lines = command("metrics", MOUNT).splitlines()
    found = [line for line in lines if line[0] != "#" and all(part in line for part in parts)]
    return int(float(found[0].split()[-1]))


def batched() -> int:
    """Return how many items the mount's present process has read in batches."""
    return metric("mount_batch_items_total", '"read"') if MOUNT else 0


class WithFiles(unittest.TestCase):
    """Has FILES files below root/set."""

    root: Path
    set: Path

    @classmethod
    def setUpClass(cls) -> None:
        directory = tempfile.TemporaryDirectory(dir=MOUNT or None)
        cls.addClassCleanup(directory.cleanup)
        cls.root = Path(directory.name)
        cls.set = cls.root / "set"
        for index in range(FILES):
            path = cls.set / name(index)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(contents(index))

    def assert_batched(self, before: int, items: int) -> None:
        self.assertEqual(batched() - before, items if MOUNT else 0)
