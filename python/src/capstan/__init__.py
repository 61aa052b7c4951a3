"""Read many files at once: in batches on a Capstan mount, and with threads anywhere else.

The package keeps no descriptor and no thread between calls, so it is safe across fork. The class
for fsspec is in ``capstan.filesystem``.
"""

from ._batch import check_batches
from ._dataset import Dataset
from ._items import Item
from ._read import read_many

__all__ = ["Dataset", "Item", "check_batches", "read_many"]
