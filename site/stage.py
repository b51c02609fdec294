"""Copies the manual into a directory from which MkDocs builds the site.

Usage: stage.py DIRECTORY

The pages are written for reading in the repository, so they link to source files and to directories, and their code
blocks have attributes for the tests. This script follows the links from the README, and adapts what it finds.
"""

import os
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
PICTURES = {".gif", ".png", ".svg"}

CODE_BLOCK = re.compile(r"^( *)(`{3,})(\w*)[^\n]*\n(.*?^\1\2$)", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"\[([^\[\]]*)\]\((?!\w+:|#)([^)\s#]+)(#[^)\s]*)?\)")
PICTURE = re.compile(r"(?<!\[)!\[[^\[\]]*\]\(([^)\s]+)\)")
# This matches a numbered item with its indented lines, or a code block that must stay as it is.
NUMBERED_ITEM = re.compile(r"^(`{3,})(?s:.*?)^\1$|^(\d\. .*(?:\n+   .*)+)", re.MULTILINE)
NESTED_ITEM = re.compile(r"^  - .*(?:\n    .*)*", re.MULTILINE)


def page_name(file: Path) -> Path:
    """Returns a file's path on the site. MkDocs leaves out names that begin with a dot."""
    name = Path(*(part.lstrip(".") for part in file.relative_to(ROOT).parts))
    if file.suffix == ".md" or file.suffix in PICTURES:
        return name
    return name.with_name(name.name + ".md")


def adapt_prose(text: str, page: Path, linked: list[Path]) -> str:
    """Points the links of some text at the site's pages, and appends their targets to linked."""

    def adapt_link(link: re.Match[str]) -> str:
        label, path, anchor = link.groups("")
        target = (page.parent / path).resolve()
        if target.is_dir():
            target = target / "README.md"
            if not target.exists():
                return label
        if not target.exists():
            sys.exit(f"{page.relative_to(ROOT)} links to {path}, which does not exist")
        linked.append(target)
        return f"[{label}]({os.path.relpath(page_name(target), page_name(page).parent)}{anchor})"

    # Python-Markdown nests a list only if it is indented by four spaces.
    text = NESTED_ITEM.sub(lambda item: "  " + item.group().replace("\n", "\n  "), text)
    # A click on a picture shows it at its full size.
    return PICTURE.sub(r"[\g<0>](\1)", LINK.sub(adapt_link, text))


def adapt_item(match: re.Match[str]) -> str:
    """Python-Markdown needs four spaces before an item's further blocks, and an empty line after the last one."""
    item = match.group(2)
    if item is None:
        return match.group()
    end = "\n" if "\n\n" in item else ""
    return item.replace("\n   ", "\n    ") + end


def adapt_page(page: Path, linked: list[Path]) -> str:
    text = NUMBERED_ITEM.sub(adapt_item, page.read_text(encoding="utf-8"))
    parts = []
    position = 0
    for block in CODE_BLOCK.finditer(text):
        indent, fence, language, rest = block.groups()
        parts.append(adapt_prose(text[position : block.start()], page, linked))
        parts.append(f"{indent}{fence}{language}\n{rest}")
        position = block.end()
    parts.append(adapt_prose(text[position:], page, linked))
    return "".join(parts)


def show_source(file: Path) -> str:
    """Returns a page that shows a file which is not Markdown. The search leaves it out."""
    fence = "`" * 8
    source = file.read_text(encoding="utf-8").rstrip()
    heading = f"# `{file.relative_to(ROOT)}`"
    return f"---\nsearch:\n  exclude: true\n---\n\n{heading}\n\n{fence}{file.suffix[1:]}\n{source}\n{fence}\n"


def stage(directory: Path) -> None:
    waiting = [ROOT / "README.md", *sorted((ROOT / "docs").rglob("*.md"))]
    done = set()
    while waiting:
        file = waiting.pop()
        if file in done:
            continue
        done.add(file)
        if file.suffix in PICTURES:
            content = file.read_bytes()
        elif file.suffix == ".md":
            content = adapt_page(file, waiting).encode()
        else:
            content = show_source(file).encode()
        copy = directory / page_name(file)
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(content)


if __name__ == "__main__":
    stage(Path(sys.argv[1]))
