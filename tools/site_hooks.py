"""Hooks for MkDocs. They make links work as in the repository, lay out the settings, tune the search, and warn of broken links."""
import json
import logging
import os
import re
from html import unescape
from pathlib import Path
from urllib.parse import unquote, urlsplit

from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files
from mkdocs.structure.nav import Navigation
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parent.parent
DOCS = ROOT / "docs"
# The folder of the site for linked files from outside docs/.
OUTSIDE = "repository/"
# Matches code too, without groups, so that no link is found within code.
LINK = re.compile(r"```.*?```|`[^`\n]*`|\[((?:[^][`]|`[^`\n]*`)*)\]\((?![a-z]+:)([^\s)#]+)(#[^\s)]*)?\)", re.S)
SETTINGS = "reference/settings.html"
DETAILS = "reference/details/"
METRICS = "reference/metrics.html"
NAMES_TABLE = re.compile(r"<table>\s*<thead>\s*<tr>\s*<th>(?:key|name)</th>.*?</table>", re.S)
# Pages for developers stay out of the search, and so does the changelog, which describes earlier releases.
UNSEARCHED = re.compile(rf"dev/|{OUTSIDE}(?!SECURITY)")

log = logging.getLogger("mkdocs.hooks")


def github_anchor(heading: str, separator: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", separator)


def link_target(page: Path, link: str) -> Path:
    """Returns the linked path, or the README of a linked folder that has one."""
    target = (page.parent / unquote(link)).resolve()
    return target / "README.md" if (target / "README.md").is_file() else target


def site_path(source: Path) -> str:
    return str(source.relative_to(DOCS)) if source.is_relative_to(DOCS) else OUTSIDE + str(source.relative_to(ROOT))


def folder_navigation(folder: Path) -> list[object]:
    pages = sorted(folder.glob("*.md"), key=lambda page: (page.name != "README.md", page.name))
    sections = {child.name.capitalize(): folder_navigation(child)
                for child in sorted(folder.iterdir()) if child.is_dir()}
    return [*map(site_path, pages), *({title: entries} for title, entries in sections.items() if entries)]


def on_config(config: MkDocsConfig) -> None:
    config.mdx_configs["toc"]["slugify"] = github_anchor
    config.nav.append({"Development": folder_navigation(DOCS / "dev")})


def on_files(files: Files, config: MkDocsConfig) -> None:
    """Adds the files outside docs/ that pages link to, and the files that those link to."""
    unread = [Path(file.abs_src_path) for file in files.documentation_pages()]
    while unread:
        page = unread.pop()
        for target in (link_target(page, link[2]) for link in LINK.finditer(page.read_text("utf-8")) if link[2]):
            if target.is_file() and target.is_relative_to(ROOT) and not files.get_file_from_path(site_path(target)):
                file = File(site_path(target), str(ROOT), config.site_dir, config.use_directory_urls)
                file.abs_src_path = str(target)
                files.append(file)
                if file.is_documentation_page():
                    unread.append(target)


def on_nav(nav: Navigation, files: Files, config: MkDocsConfig) -> None:
    listed = {page.file.src_uri for page in nav.pages}
    for file in files.documentation_pages():
        if file.src_uri not in listed and not file.src_uri.startswith(OUTSIDE):
            log.warning(f"docs/{file.src_uri} is missing from `nav` in mkdocs.yml")


def on_page_markdown(markdown: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    """Points each link at the place of its target in the site. A link to a folder without a README becomes plain text."""
    def rewrite(link: re.Match[str]) -> str:
        if not link[2]:
            return link[0]
        target = link_target(Path(page.file.abs_src_path), link[2])
        if not target.exists() or not target.is_relative_to(ROOT):
            return link[0]
        if target.is_dir():
            return link[1]
        return f"[{link[1]}]({os.path.relpath(site_path(target), os.path.dirname(page.file.src_uri) or '.')}{link[3] or ''})"

    # MkDocs does not render the code in a title.
    page.title = page.title.replace("`", "")
    return LINK.sub(rewrite, markdown)


def plain_text(html: str) -> str:
    return unescape(re.sub(r"<[^>]*>", "", html))


def definition_list(table: re.Match[str]) -> str:
    """Turns a table into a list with an anchor for each name. Columns of long names leave no room for the description."""
    heads = re.findall(r"<th>(.*?)</th>", table[0])
    items = []
    for row in table[0].split("<tr>")[2:]:
        key, *values, description = re.findall(r"<td>(.*?)</td>", row)
        anchor = "key-" + plain_text(key).replace("$", "")
        facts = " · ".join(f"{head}: {value}" for head, value in zip(heads[1:-1], values, strict=True) if value)
        items.append(f'<dt id="{anchor}"><a href="#{anchor}">{key}</a></dt>\n<dd>{description} <small>{facts}</small></dd>\n')
    return f'<dl class="names">{"".join(items)}</dl>'


def table_cell(cell: re.Match[str]) -> str:
    """Unescapes `|` as GitHub does, and marks code that is too long to stay in one piece, unless it is a name."""
    return re.sub(r"<code>(?![\w.$]+<)(?=[^<]*[^ <]{36})", '<code class="long">', cell[0].replace("\\|", "|"))


def on_page_content(html: str, page: Page, config: MkDocsConfig, files: Files) -> str:
    html = re.sub(r"<td>.*?</td>", table_cell, html)
    return NAMES_TABLE.sub(definition_list, html) if page.url in (SETTINGS, METRICS) else html


def check_links(site: Path) -> None:
    """Checks the links in the text of the built pages. MkDocs 1.4 checks no anchors."""
    pages = {page: page.read_text("utf-8") for page in site.rglob("*.html")}
    for page, html in pages.items():
        text = html.partition("<article")[2].partition("</article>")[0]
        for link in re.findall(r'<(?:a|img) [^>]*?(?:href|src)="([^"]*)"', text):
            url = urlsplit(unescape(link))
            if url.scheme or url.netloc:
                continue
            target = (page.parent / unquote(url.path)).resolve() if url.path else page
            if not target.is_file() or (url.fragment and target in pages and f' id="{unquote(url.fragment)}"' not in pages[target]):
                log.warning(f"{page.relative_to(site)}: the link {link} is broken")


def setting_entries(html: str) -> list[dict[str, str]]:
    """Returns a search entry for each setting. The search matches only the beginnings of words, so the text also has the key's last part."""
    entries = []
    for anchor, term, description in re.findall(r'<dt id="(.*?)">(.*?)</dt>\n<dd>(.*?) <small>', html):
        key = plain_text(term)
        names = dict.fromkeys([key, re.sub(r"^((?:zone|listener\.\w+)\.)\$name", r"\1external", key), key.rpartition(".")[2]])
        # With the key as its title, `cluster.name` would outrank the guide in a search for "cluster".
        entries.append({"location": f"{SETTINGS}#{anchor}", "title": "Reference", "text": f"{', '.join(names)}: {plain_text(description)}"})
    return entries


def tune_search(site: Path, search_words: dict[str, list[str]]) -> None:
    index_file = site / "search/search_index.json"
    index = json.loads(index_file.read_text("utf-8"))
    entries = {entry["location"]: entry for entry in index["docs"] if not UNSEARCHED.match(entry["location"])}
    for place, words in search_words.items():
        if entry := entries.get(place.replace(".md", ".html")):
            entry["tags"] = words
        else:
            log.warning(f"`search_words` in mkdocs.yml names {place}, which does not exist")
    # The settings get entries of their own. The titles of their sections and of the details would outrank the guides, as in a
    # search for "Prometheus".
    for location, entry in entries.items():
        if location.startswith((SETTINGS, DETAILS)) and entry["title"] != "Settings":
            entry["title"] = "Reference"
    index["docs"] = [*entries.values(), *setting_entries((site / SETTINGS).read_text("utf-8"))]
    index_file.write_text(json.dumps(index), "utf-8")


def on_post_build(config: MkDocsConfig) -> None:
    site = Path(config.site_dir).resolve()
    check_links(site)
    tune_search(site, config.extra["search_words"])
