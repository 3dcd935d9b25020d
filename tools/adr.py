#!/usr/bin/env python3
"""Checks the status lines of the decision records in docs/dev/adr, and their index.

Usage: tools/adr.py check|write      `write` renews the index
"""
import re
import sys
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).resolve().parent.parent / "docs/dev/adr"
INDEX = FOLDER / "README.md"
OPPOSITES = {"Amends": "amended by", "Supersedes": "superseded by", "amended by": "Amends", "superseded by": "Supersedes"}
STATUS = re.compile(r"# \d{4} (.+)\n\nStatus: ((?:accepted|amended by|superseded by)\b.*) Subject: (.+)\.\n")
RELATION = re.compile(rf"({'|'.join(OPPOSITES)}) ((?:\[\d{{4}}\]\([^)]*\)(?:, )?)+)")
# A sentence in which a record says that it changes another one.
CHANGE = re.compile(r"\b(?:This|It)(?: ADR| record)? (?:supersedes|amends|replaces)\b.*?\.(?=\s|$)")
INTRODUCTION = """# Decisions

A record has the reasons of its time: context, options and price. Read the later ones in its status too.
[Replicated sessions](../replicated-sessions.md), [wills](../wills.md) and [shortages](../shortages.md) say what is true today.

The third line of a record is its status, and both records name a change. `make docs` writes this index from these lines.

```
Status: accepted. Amends [0060](FILE). Subject: Tenants.
Status: amended by [0148](FILE). Subject: Memory and shortages.
```
"""


@dataclass
class Record:
    file: Path
    title: str
    subject: str
    relations: dict[str, list[str]]
    changed_in_text: set[str]


def read(file: Path) -> Record:
    text = file.read_text("utf-8")
    found = STATUS.match(text) or sys.exit(f"{file.name} has no status line like those in {INDEX}")
    relations = {kind: re.findall(r"\[(\d{4})\]", links) for kind, links in RELATION.findall(found[2])}
    changed = {number for sentence in CHANGE.findall(text[found.end():]) for number in re.findall(r"\b0\d{3}\b", sentence)}
    return Record(file, found[1], found[3], relations, changed)


def faults(records: dict[str, Record]) -> list[str]:
    found = []
    for number, record in records.items():
        for kind, others in record.relations.items():
            one_way = [other for other in others if other not in records or number not in records[other].relations.get(OPPOSITES[kind], [])]
            found += [f'{number} says "{kind} {other}", but {other} does not say "{OPPOSITES[kind]} {number}"' for other in one_way]
        named = {other for others in record.relations.values() for other in others}
        found += [f"{number} changes {other} in its text, but not in its status" for other in sorted(record.changed_in_text - named)]
    return found


def index(records: dict[str, Record]) -> str:
    lines = [INTRODUCTION]
    for subject in sorted({record.subject for record in records.values()}):
        lines += [f"## {subject}", "", "| record | status |", "|---|---|"]
        for number, record in records.items():
            if record.subject == subject:
                changes = [f"{kind} {', '.join(others)}" for kind, others in record.relations.items() if kind.endswith(" by")]
                lines.append(f"| [{number}]({record.file.name}) {record.title} | {'; '.join(changes) or 'accepted'} |")
        lines.append("")
    return "\n".join(lines)


def main() -> None:
    if sys.argv[1:] not in (["check"], ["write"]):
        sys.exit(__doc__)
    records = {file.name[:4]: read(file) for file in sorted(FOLDER.glob("0*.md"))}
    found = faults(records)
    if sys.argv[1] == "write":
        INDEX.write_text(index(records), "utf-8")
    elif INDEX.read_text("utf-8") != index(records):
        found.append("the index is out of date: make docs")
    if found:
        sys.exit("\n".join(f"docs/dev/adr: {fault}" for fault in found))


main()
