"""Users' programs keep passing their type checks."""

import subprocess
import sys
from pathlib import Path

PROGRAM = """
from rlstore import Budget, Take
keys: list[str] = [Take("api", "a").key, Budget("team", "b").key.upper()]
Take("api", 42, also=[Budget("team", 7)])
"""


def test_a_key_field_accepts_an_integer_and_can_be_read_as_text(tmp_path):
    command = [sys.executable, "-m", "mypy", "--strict", f"--cache-dir={tmp_path}", "-c", PROGRAM]
    result = subprocess.run(command, cwd=Path(__file__).parents[1] / "src", capture_output=True, text=True)
    assert result.returncode == 0, result.stdout + result.stderr
