"""Sphinx's settings for the site that `make docs` builds."""

import sys
from pathlib import Path

HERE = Path(__file__).parent
SDK = HERE.parents[1] / "sdk/python"
# autodoc imports the SDK, and finds the frameworks that it integrates with in the SDK's own environment.
sys.path += map(str, [HERE, SDK / "src", *SDK.glob(".venv/lib/*/site-packages")])

project = html_title = "Switchyard"
extensions = ["myst_parser", "sphinx_design", "sphinx.ext.autodoc", "pages", "links", "tabs", "llms"]

html_theme = "furo"
html_copy_source = html_show_copyright = False
html_static_path = ["static"]
html_css_files = ["site.css"]

# Markdown as GitHub reads it. links.py resolves and checks the links.
myst_all_links_external = True
smartquotes = False
highlight_language = "text"
# Pygments lacks some languages, and examples leave things out.
suppress_warnings = ["misc.highlighting_failure"]

default_role = "code"
add_module_names = False
toc_object_entries_show_parents = "hide"
maximum_signature_line_length = 90
python_use_unqualified_type_names = True
autodoc_default_options = {"members": True, "undoc-members": True, "member-order": "bysource"}
