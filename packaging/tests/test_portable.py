"""Tests that the portable build supports the main workflow, and warns about the Linux features that it lacks."""

from shell import TARGET


def test_pages_are_copied_and_the_compiler_is_not_confined(home):
    home.link(TARGET / "debug/coracle-portable")
    home.journey("javascript")
    log = (home.folder / "n1.log").read_text()
    assert "large fsms will be slow" in log
    assert "seccomp is unavailable" in log
