"""Reads and writes lists of items: each owner has a line, which continues in indented ones."""

import itertools
import textwrap
from collections.abc import Iterable

from .uses import Name


def parse(text: str) -> set[Name]:
    lines = [line.split() for line in text.replace("\n ", " ").splitlines()
             if not line.startswith("#")]
    return {Name(words[0], member) for words in lines for member in words[1:]}


def text_of(names: Iterable[Name]) -> str:
    groups = itertools.groupby(sorted(names), lambda name: name.owner)
    lines = (" ".join([owner, *(name.member for name in group)]) for owner, group in groups)
    return "".join(textwrap.fill(line, 100, subsequent_indent="    ") + "\n" for line in lines)
