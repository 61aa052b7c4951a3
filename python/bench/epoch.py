"""Read one shuffled epoch as a DataLoader's worker does, for `go run ./bench dataset`."""

import argparse
import json
import random
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Callable

import capstan

BATCH = 256


def reader(method: str, root: str, paths: list[str]) -> Callable[[list[int]], list[bytes]]:
    def read(index: int) -> bytes:
        with open(f"{root}/{paths[index]}", "rb", buffering=0) as file:
            return file.readall()

    if method == "plain":
        return lambda indices: [read(index) for index in indices]
    if method == "threads":
        pool = ThreadPoolExecutor(32)
        return lambda indices: list(pool.map(read, indices))
    return capstan.Dataset(root, paths).__getitems__


def epoch(read: Callable[[list[int]], list[bytes]], files: int, size: int, limit: float) -> int:
    """Return the number of samples. No batch starts after limit seconds."""
    order, end, samples = random.sample(range(files), files), time.monotonic() + limit, 0
    while samples < files and time.monotonic() < end:
        batch = read(order[samples : samples + BATCH])
        if any(len(data) != size for data in batch):
            raise SystemExit(f"a sample does not have {size} bytes")
        samples += len(batch)
    return samples


def cpu_seconds(mount_pid: int) -> float:
    """Return the CPU time of this process and of the mount."""
    mount_clock = ~mount_pid << 3 | 2  # as from clock_getcpuclockid(3)
    return time.process_time() + time.clock_gettime(mount_clock)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("root")
    parser.add_argument("method", choices=["plain", "threads", "package"])
    for number in "files", "classes", "size", "mount_pid", "epochs_before":
        parser.add_argument(number, type=int)
    parser.add_argument("limit", type=float)
    args = parser.parse_args()
    paths = [f"c{i % args.classes}/s{i}" for i in range(args.files)]
    read = reader(args.method, args.root, paths)
    for _ in range(args.epochs_before):
        epoch(read, args.files, args.size, float("inf"))
        time.sleep(0.5)
    cpu, began = cpu_seconds(args.mount_pid), time.monotonic()
    samples = epoch(read, args.files, args.size, args.limit)
    seconds = time.monotonic() - began
    time.sleep(0.5)  # for the work that the mount defers
    cpu = cpu_seconds(args.mount_pid) - cpu
    print(json.dumps({"samples": samples, "seconds": seconds, "cpu_seconds": cpu}))


if __name__ == "__main__":
    main()
