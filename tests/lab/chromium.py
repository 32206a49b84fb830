"""Renders pages in headless Chromium, with a light or a dark theme, and measures how they look."""

import json
import re
import subprocess
import tempfile
from html import unescape
from pathlib import Path
from typing import NamedTuple

TIMEOUT_S = 60
_MEASURE = """<pre id="look"></pre><script>
const shade = ([r, g, b]) => [r, g, b].map(v => v / 255).map(v => v <= .03928 ? v / 12.92 : ((v + .055) / 1.055) ** 2.4)
  .reduce((sum, v, i) => sum + v * [.2126, .7152, .0722][i], 0);
const numbers = text => text.match(/[0-9.]+/g).map(Number);
const behind = node => { const own = numbers(getComputedStyle(node).backgroundColor);
  return own.length == 3 || own[3] == 1 || !node.parentElement ? own : behind(node.parentElement) };
const texts = [...document.querySelectorAll("h1, p, th, td, span")].filter(node => node.textContent.trim());
const ratios = texts.map(node => {
  const [light, dark] = [numbers(getComputedStyle(node).color), behind(node)].map(shade).sort((a, b) => b - a);
  return (light + .05) / (dark + .05) });
document.getElementById("look").textContent = JSON.stringify({
  background: behind(document.body), contrast: Math.min(...ratios),
  overflow: document.documentElement.scrollWidth - innerWidth});
</script>"""


class Look(NamedTuple):
    """What can be measured of a page."""

    is_dark: bool
    contrast: float
    """Of the least readable text, as WCAG 2 defines it: 4.5 is the least for text of normal size."""
    overflow_px: int
    """By how much the page is wider than the window."""


def look_at(page: str, *, dark: bool, width: int = 1200) -> Look:
    """Open the HTML and measure it."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "page.html")
        file.write_text(page.replace("</html>", f"{_MEASURE}</html>"))
        shown = _chromium(dark, width, "--dump-dom", file.as_uri())
    found = re.search(r'<pre id="look">(.*?)</pre>', shown, re.DOTALL)
    assert found, "the page has no </html>"
    measured = json.loads(unescape(found[1]))
    return Look(sum(measured["background"][:3]) < 3 * 128, measured["contrast"], measured["overflow"])


def take_screenshot(page: str, picture: Path, *, dark: bool = False, width: int = 1200, height: int = 800) -> None:
    """Write the page as a PNG."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "page.html")
        file.write_text(page)
        _chromium(dark, width, f"--screenshot={picture}", file.as_uri(), height=height)


def _chromium(dark: bool, width: int, *arguments: str, height: int = 800) -> str:
    scheme = f"--blink-settings=preferredColorScheme={0 if dark else 1}"
    command = [
        "chromium",
        "--headless",
        "--no-sandbox",
        "--disable-gpu",
        "--hide-scrollbars",
        f"--window-size={width},{height}",
        scheme,
    ]
    return subprocess.run([*command, *arguments], capture_output=True, text=True, timeout=TIMEOUT_S, check=True).stdout
