"""tests/slices.tsv says truly when each slice last passed, and a release relies on that. These tests need git."""

import os
import re
import shutil
import subprocess
from pathlib import Path

TOP = Path(__file__).parent.parent


class Repository:
    """Our scripts in three commits, tagged c1 to c3. In `table`, a space stands for a tab."""

    def __init__(self, folder, table):
        self.folder = folder
        for name in ".ci", "tests", "tools":
            (folder / name).mkdir()
        for name in ".ci/lanes.sh", ".ci/slices.sh", "tools/release":
            shutil.copy(TOP / name, folder / name)
        (folder / "tests/slices.tsv").write_text(table.replace(" ", "\t"))
        (folder / "Cargo.toml").write_text('version = "1.0.0"\n')
        (folder / "CHANGELOG.md").write_text("## 1.0.0 (unreleased)\n")
        self.shell("git init -q && git config user.name test && git config user.email test@example.org").check_returncode()
        for number in 1, 2, 3:
            self.shell(f"echo {number} >source && git add . && git commit -qm {number} && git tag c{number}").check_returncode()

    def shell(self, script):
        return subprocess.run(["bash", "-c", script], cwd=self.folder, env={"PATH": os.environ["PATH"]}, capture_output=True, text=True)

    def run_stale(self, **stages):
        """Does what `.ci/run stale 10` does, with these stages. Returns the names of those that ran."""
        functions = "".join(f"stage_{name}() {{ {commands}; }}; " for name, commands in stages.items())
        ran = self.shell(f"set -u; HELIO_ALLOW_SKIP=skips; . .ci/lanes.sh; . .ci/slices.sh; prepare() {{ :; }}; {functions} run_stale 10")
        return re.findall(r"(?m)^== (\w+):", ran.stdout)

    def recorded(self):
        """The slices whose lines have the hash of the newest commit."""
        return self.shell('grep "$(git rev-parse --short=8 HEAD)" tests/slices.tsv | cut -f 1').stdout.split()


def test_stalest_slices_that_fit_run_first_and_only_once(tmp_path):
    repository = Repository(tmp_path, "fresh 5 c3\nnewer 5 c2\nlong 700 c1\nolder 5 c1\nlost 5 0badc0de\n")
    stages = dict.fromkeys(["fresh", "newer", "long", "older", "lost"], "check it true")
    assert repository.run_stale(**stages) == ["lost", "older", "newer"]
    assert repository.recorded() == ["newer", "older", "lost"]
    repository.shell("git commit -qam table").check_returncode()
    assert repository.run_stale(**stages) == []


def test_only_a_whole_pass_on_a_commit_is_recorded(tmp_path):
    stages = {
        "fails": "check a true; check b false",
        "skips": "check a true; check b sh -c 'exit 77'",
        "empty": ":",
        "passes": "check a true",
        "edits": "check a touch new-file",
    }
    repository = Repository(tmp_path, "".join(f"{name} 5 c1\n" for name in stages))
    assert repository.run_stale(**stages) == list(stages)
    assert repository.recorded() == ["passes"]


def test_release_needs_each_slice_to_have_passed_on_its_source(tmp_path):
    refused = Repository(tmp_path, "fresh 5 c3\nolder 5 c2\nnever - -\nrelease 5 c1\n").shell("tools/release 1.0.0")
    assert refused.returncode == 1 and refused.stderr.endswith(": .ci/run never older\n")


def test_release_runs_the_other_stages_itself():
    lines = (TOP / "tools/release").read_text().splitlines()
    for command in "export HELIO_STRICT=1", ".ci/run", ".ci/run advisories", ".ci/run release":
        assert any(line.endswith(command) for line in lines), command
