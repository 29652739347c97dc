"""The size of the manual, its contents page, and the pages that other files name."""

import re
import unittest
from pathlib import Path

from developer import build

from .. import pages

ROOT = Path(build.REPOSITORY)
TASKS = ("run/size.md", "run/replace.md", "run/restore.md", "build/queue.md", "run/upgrade.md")


class Pages(unittest.TestCase):
    def test_the_manual_stays_short(self):
        guides = pages.guides()
        self.assertLessEqual(pages.words(*guides), 14_000)
        self.assertLessEqual(pages.words(*guides, *pages.DOCS.glob("*.md")), 43_933)
        for task in TASKS:
            self.assertLessEqual(pages.words(pages.DOCS / task), 500, task)

    def test_the_contents_list_every_page(self):
        listed = set(re.findall(r"\]\((.*?)\)", pages.text("README.md")))
        found = [*pages.guides(), *pages.DOCS.glob("*.md"), *pages.DOCS.glob("measurements/*.md")]
        names = {str(page.relative_to(pages.DOCS)) for page in found}
        # choosing.md only leads the readers of older links to its successors.
        self.assertEqual(names - listed, {"README.md", "choosing.md"})

    def test_guides_link_to_no_examples_that_do_not_fit_the_files_of_setup(self):
        links = {link for page in pages.guides()
                 for link in re.findall(r"\]\([./]*packaging/(.*?)\)", page.read_text("utf-8"))}
        allowed = ("helm", "kubernetes", "container/compose.yaml", "monitoring/grafana")
        self.assertTrue(links)
        self.assertEqual([link for link in links if not link.startswith(allowed)], [])

    def test_messages_and_comments_name_pages_and_headings_that_exist(self):
        files = [path for folder in ("src", "packaging") for path in (ROOT / folder).rglob("*")
                 if path.suffix in (".rs", ".yml", ".yaml", ".tpl", ".toml", ".sh")]
        headings = 0
        for path in files:
            text = re.sub(r"\\\n *", "", path.read_text("utf-8"))
            for heading, page in re.findall(r"(?:'([^'\n]+)' in )?docs/([\w/-]+\.md)", text):
                self.assertTrue((pages.DOCS / page).exists(), f"{path}: {page}")
                if heading:
                    headings += 1
                    self.assertIn(f"# {heading}\n", pages.text(page), path)
        self.assertGreater(headings, 15)
