"""Looks into messages between replicas, whose format is unknown. Finding nothing proves nothing."""

import base64
import contextlib
import re
import zlib
from functools import lru_cache
from typing import Any, Iterator, List, Optional

from .journal import MESSAGE_BYTES_MAX, fields_of

DECODERS = (bytes.fromhex, lambda text: base64.urlsafe_b64decode(text + "=="), base64.b85decode)
ENCODED_LENGTH_MIN = 12
INFLATED_BYTES_MAX = 1 << 16
# Longer than the keys and values of all clients.
LONG_TEXT = 40
TERM = re.compile(r"(curr?(ent)?[-_]?)?term", re.IGNORECASE)
# The values of the scenarios and of the course.
VALUE = re.compile(rb"v\d+-[0-9a-f]{4}|[0-9a-f]{32}")


def _leaves(raw: bytes) -> Iterator[Any]:
    """The strings of a message, and its arrays of bytes."""
    stack: List[Any] = [fields_of(raw)]
    while stack:
        item = stack.pop()
        if isinstance(item, dict):
            stack += item.values()
        elif isinstance(item, list) and all(isinstance(number, int) for number in item):
            yield bytes(number % 256 for number in item)
        elif isinstance(item, list):
            stack += item
        elif isinstance(item, str):
            yield item


@lru_cache(maxsize=4096)
def layers(raw: bytes) -> List[bytes]:
    """The message, and what its fields give if they are decoded in the usual ways."""
    found = []
    for leaf in _leaves(raw):
        if isinstance(leaf, bytes):
            found.append(leaf)
        elif len(leaf) >= ENCODED_LENGTH_MIN:
            for decode in DECODERS:
                with contextlib.suppress(ValueError):
                    found.append(decode(leaf))
    for layer in list(found):
        with contextlib.suppress(zlib.error):
            # With 32 more bits, zlib also accepts the header of gzip.
            inflater = zlib.decompressobj(zlib.MAX_WBITS + 32)
            found.append(inflater.decompress(layer, INFLATED_BYTES_MAX))
    return [raw, *found]


def contains(raw: bytes, value: str) -> bool:
    return value.encode() in raw or any(value.encode() in layer for layer in layers(raw))


def values_in(raw: bytes) -> List[str]:
    """The texts in a message that have the form of the values of puts."""
    searched = [raw] if VALUE.search(raw) and b'"key"' in raw else layers(raw)
    return [value.decode() for layer in searched for value in VALUE.findall(layer)]


def may_hide_values(raw: bytes) -> bool:
    """Whether a message was shortened, or has a long field that does not decode to JSON."""
    return len(raw) >= MESSAGE_BYTES_MAX or (
        any(len(leaf) > LONG_TEXT for leaf in _leaves(raw))
        and not any(map(fields_of, layers(raw)[1:])))


def kind_of(raw: bytes) -> str:
    """The type of a message, or of the message that is encoded in it."""
    kinds = [fields["type"] for fields in map(fields_of, layers(raw)) if "type" in fields]
    return str(kinds[-1]) if kinds else ""


def term_of(raw: bytes) -> Optional[int]:
    """The sender's term, if a field has that name."""
    return next((value for layer in layers(raw) for name, value in fields_of(layer).items()
                 if TERM.fullmatch(name) and isinstance(value, int)), None)
