"""What keeps builds apart, the verdicts, and the parsers that `--quick` does not reach.

cd tests/bench && python3 -m unittest page.tests
"""

import contextlib
import io
import math
import sys
import tempfile
import unittest
from dataclasses import replace
from pathlib import Path
from unittest import mock

from . import faults, kubernetes, noise, size, verdict
from .build import Build
from .headline import headline
from .publish import README, fill
from .published import Page
from .results import Results
from .section import Command, Failure, Figures, Output, Section
from .verdict import MISSED, REGRESSED, Verdict

BUILD = Build(Path("dist"), "0.3.0", "commit", "sha", node_key="node", release_key="release")
PAGE = "Text\n<!-- figures: a -->\nold\n<!-- end -->\nMore\n<!-- figures: b -->\n<!-- end -->\n"
PUBLISHED = Page()
TABLES = """\
<!-- figures: vectors -->
| 30,000 vectors | Queries | Build | Bytes |
| Holdfast | 20,000 | 3 s | 1,500 |
| hnswlib | 10,000 | 12 s | 2,000 |
| usearch | 5,000 | 20 s | 1,000 |
<!-- end -->
<!-- figures: gateway -->
| 3 runs | Gateway | nutcracker |
| SET | 15.0 µs | 20.0 µs |
| Resident memory | 16 / 34 MB |  |
<!-- end -->
<!-- figures: search -->
| Figure | Measured |
| CPU time of a tag, over 100 / 1,000 documents | 20.0 / 30.0 µs |
<!-- end -->
"""
STANDBY = """\
test rig::standby::lag::a_standby_keeps_up ... cache: Ready 3.2 s after apply
directly at 10201 writes/s: median 35.00ms, largest 125.00ms of 294 lags
through the archive at 10198 writes/s: median 2.78s, largest 4.60s of 293 lags
8255 transactions acknowledged, 0 lost, 0 bytes copied
never two writable clusters; the write pause: median 825.0ms, longest 1.2s of [825.0ms, 1.2s, 9.0ms]
"""


def echo(line: str, has_target: bool = False) -> Section:
    def render(output: Output) -> Figures:
        return Figures(output.one(r"^took (\d+) s$")[0])

    return Section(
        "echo", render, [Command(line, quick="--few 1", hidden="", has_target=has_target)]
    )


def printed(text: str) -> Output:
    return Output("", text, Path("0.out"))


class Stored(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(mock.patch.object(Results, "check"))
        self.enterContext(mock.patch("os.sync"))
        work = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.results = Results(BUILD, 0, is_quick=False, work=work)

    def test_output_counts_only_for_its_programs_and_its_command(self) -> None:
        section = echo("echo took 5 s")
        self.assertEqual(self.results.measure(section), self.results.stored(section))
        self.assertIsNone(self.results.stored(echo("echo took 6 s")))
        self.assertIsNone(replace(self.results, is_quick=True).stored(section))
        self.assertIsNone(
            replace(self.results, build=replace(BUILD, node_key="new")).stored(section)
        )

    def test_another_operator_repeats_only_the_sections_on_kubernetes(self) -> None:
        sections = [replace(echo("echo took 5 s"), is_on_rig=on_rig) for on_rig in (False, True)]
        for section in sections:
            self.results.measure(section)
        later = replace(self.results, build=replace(BUILD, release_key="new"))
        self.assertEqual([later.stored(section) is None for section in sections], [False, True])

    def test_a_missed_target_is_published_and_a_failure_is_not(self) -> None:
        figures = self.results.measure(echo("echo took 5 s; exit 1", has_target=True))
        self.assertRegex(figures.text, r"(?s)^5.*missed target")
        for section in (echo("echo took 5 s; exit 1"), echo("echo took; exit 1", has_target=True)):
            self.assertRaises(Failure, self.results.measure, section)
            self.assertIsNone(self.results.stored(section))

    def test_the_page_reports_a_missed_target_whether_or_not_it_is_a_regression(self) -> None:
        for end, has_missed in (
            (f"echo {MISSED} it", True),
            (f"echo {MISSED} it; exit {REGRESSED}", True),
            (f"exit {REGRESSED}", False),
        ):
            figures = self.results.measure(echo(f"echo took 5 s; {end}", has_target=True))
            self.assertEqual("missed target" in figures.text, has_missed, end)


class Verdicts(unittest.TestCase):
    def outcome(self, value: float, target: float, name: str = "a", **options: float) -> str:
        """Judges against a baseline of 2 with a noise of a quarter. Returns the lines' labels."""
        judge = Verdict({"a": (2, 1), "c": (2, 1)}, bool(options.get("is_higher_better")), {"a": 1.25})
        judge.judge(name, value, target, options.get("slack", 0))
        with contextlib.redirect_stdout(io.StringIO()) as out:
            status = judge.report()
        self.assertEqual(status, REGRESSED * ("REGRESSED" in out.getvalue()))
        return " ".join(line.split(":")[0] for line in out.getvalue().splitlines())

    def test_a_missed_target_within_the_noise_is_printed_and_is_no_regression(self) -> None:
        self.assertEqual(self.outcome(2.5, target=1), "MISSED")
        self.assertEqual(self.outcome(1.6, target=3, is_higher_better=True), "MISSED")

    def test_a_regression_fails_even_within_the_target(self) -> None:
        self.assertEqual(self.outcome(2.51, target=3), "REGRESSED")
        self.assertEqual(self.outcome(1.59, target=1, is_higher_better=True), "REGRESSED")

    def test_an_improvement_passes(self) -> None:
        self.assertEqual(self.outcome(0.1, target=1), "")
        self.assertEqual(self.outcome(9, target=3, is_higher_better=True), "")

    def test_a_remeasured_baseline_has_the_noise_and_no_rounding(self) -> None:
        for name, value, status in (("a", 5, 0), ("a", 5.01, REGRESSED), ("b", 1.01, REGRESSED)):
            judge = Verdict({"a": (2, 1.1)}, noises={"a": 1.25})
            judge.remeasure(name, 4)
            judge.judge(name, value, target=1)
            with contextlib.redirect_stdout(io.StringIO()):
                self.assertEqual(judge.report(), status, (name, value))

    def test_slack_moves_the_bound_and_not_the_target(self) -> None:
        self.assertEqual(self.outcome(3, target=2.9, slack=0.5), "MISSED")
        self.assertEqual(self.outcome(3.1, target=2.9, slack=0.5), "MISSED REGRESSED")

    def test_an_unpublished_figure_is_held_to_its_target(self) -> None:
        self.assertEqual(self.outcome(1, target=1, name="b"), "")
        self.assertEqual(self.outcome(1.01, target=1, name="b"), "MISSED REGRESSED")

    def test_without_a_measured_noise_a_worse_figure_is_not_judged(self) -> None:
        self.assertEqual(self.outcome(2, target=3, name="c"), "")
        self.assertEqual(self.outcome(2.1, target=3, name="c"), "NOT JUDGED")
        self.assertEqual(self.outcome(3.1, target=3, name="c"), "MISSED NOT JUDGED")

    def test_what_the_page_has_rounded_away_is_no_regression(self) -> None:
        for value, count in ((15.05 / 19.95, 0), (0.76, 1)):
            judge = Verdict(verdict.gateway(Page(TABLES)), noises={"SET": 1})
            judge.judge("SET", value, target=1)
            self.assertEqual(len(judge.regressed), count)

    def test_a_figure_that_is_no_number_fails(self) -> None:
        self.assertEqual(self.outcome(math.nan, target=1, name="c"), "MISSED REGRESSED")
        self.assertEqual(self.outcome(math.nan, target=1), "MISSED REGRESSED")

    def test_the_published_page_has_every_baseline(self) -> None:
        counts = dict(shapes=28, collections=40, gateway=5, types=10, search=4, vectors=3)
        self.assertEqual({name: len(getattr(verdict, name)(PUBLISHED)) for name in counts}, counts)

    def test_baselines_are_ratios_of_the_cells(self) -> None:
        page = Page(TABLES)
        self.assertEqual([one for one, _ in verdict.vectors(page).values()], [0.5, 0.25, 1.5])
        self.assertEqual([one for one, _ in verdict.gateway(page).values()], [34, 0.75])
        self.assertEqual(verdict.search(page)["CPU time of a tag over 1,000 / 100"][0], 1.5)


class Noise(unittest.TestCase):
    def setUp(self) -> None:
        self.home = Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.enterContext(mock.patch.object(noise, "RUNS", 3))

    def benchmark(self, *values: float) -> list[str]:
        """Each run judges the next value as `a`, and an unpublished `b`."""
        script = f"""
import os, sys
from page.verdict import Verdict
home, judge = sys.argv[1], Verdict({{"a": (2, 1)}}, noises={{"a": 1}})
run = len(os.listdir(home))
os.mkdir(f"{{home}}/{{run}}")
judge.judge("a", {values}[run], 9)
judge.judge("b", 1, 9)
sys.stdout = None
sys.exit(judge.report())
"""
        return [sys.executable, "-B", "-c", script, tempfile.mkdtemp(dir=self.home)]

    def test_it_is_the_squared_spread_of_the_runs_and_replaces_only_their_figures(self) -> None:
        table = self.home / "noise.txt"
        table.write_text("# comment\n9 old a\n1.5 old other, figure\n")
        noise.store(noise.measure(self.benchmark(2.2, 2, 2.1)), "new", table)
        self.assertEqual(noise.rows(table), {"a": (1.21, "new"), "other, figure": (1.5, "old")})
        self.assertEqual(noise.recorded(table)["a"], 1.21)

    def test_a_failed_run_or_a_missing_figure_gives_no_noise(self) -> None:
        self.assertRaisesRegex(Failure, "status 1", noise.measure, ["false"])
        self.assertRaisesRegex(Failure, "no published figures", noise.measure, ["true"])
        self.assertRaisesRegex(Failure, "positive value", noise.measure, self.benchmark(2, 0, 2))


class Markers(unittest.TestCase):
    def test_only_the_text_between_markers_changes(self) -> None:
        expected = PAGE.replace("old", r"\1").replace("b -->\n", "b -->\nnew\n")
        self.assertEqual(fill(PAGE, {"a": r"\1", "b": "new"}, Path("page")), expected)

    def test_each_block_needs_exactly_one_pair_of_markers(self) -> None:
        for text, names in (
            (PAGE, "a"),
            (PAGE, "abc"),
            (PAGE * 2, "ab"),
            (PAGE.replace("<!-- end -->\n", "", 1), "ab"),
        ):
            self.assertRaises(Failure, fill, text, dict.fromkeys(names, "new"), Path("page"))


class Headline(unittest.TestCase):
    def test_the_readme_has_the_figures_of_the_page(self) -> None:
        self.assertEqual(Page(README.read_text()).block("headline"), headline(PUBLISHED))

    def test_valkeys_losses_stand_beside_those_of_the_default_mode(self) -> None:
        ours, theirs = (
            PUBLISHED.row("durability", one)["Acknowledged writes lost"]
            for one in ("`Async`", "Valkey")
        )
        self.assertIn(f"(the default) | {ours} | {theirs} (Valkey) |", headline(PUBLISHED))

    def test_a_missing_row_is_named(self) -> None:
        with self.assertRaisesRegex(Failure, "no row Its process is killed"):
            headline(Page(PUBLISHED.text.replace("Its process is killed", "It ends")))


class Durability(unittest.TestCase):
    def test_repairs_stand_beside_the_failed_episodes(self) -> None:
        text = "".join(
            f"{subject}: a server\n"
            "kind  episodes  demoted  acknowledged  lost  non-linearizable  failed\n"
            f"total  60  {demoted}  4000  20  18  1\n"
            for demoted, subject in enumerate(faults.SUBJECTS, start=2)
        )
        table = faults.durability(printed(text)).text
        self.assertIn("| Second primaries repaired | Failed episodes |", table)
        self.assertIn("| `Async` | 60 | 20 of 4,000 | 18 | 3 | 1 |", table)


class LargeShards(unittest.TestCase):
    def test_a_cell_has_the_tenth_the_whole_and_valkey(self) -> None:
        runs = (("holdfast", 800, 2, 30), ("holdfast", 8000, 20, 31), ("valkey", 8000, 1500, 0))
        text = "".join(
            f"{name} {keys} x 16 B  {step} {s}.1 s {s}.2 CPU s {s} MB 7 ms pause"
            f" {mb} MB in the agent\n"
            for name, keys, s, mb in runs
            for step in size.STEPS
        )
        table = size.size(printed(text)).text
        costs = "2.1 / 20.1 / 1,500.1 | 2.2 / 20.2 / 1,500.2 | 2 / 20 / 1,500"
        self.assertIn("| 8,000 values of 16 bytes |", table)
        self.assertIn(f"| Full sync | {costs} | 7 / 7 / 7 | 30 / 31 |", table)


class EndToEnd(unittest.TestCase):
    def test_a_standby_has_its_lags_and_its_gaps(self) -> None:
        text = kubernetes.standby(printed(STANDBY)).text
        self.assertIn(
            "10,201 writes a second to one shard, directly | 294 | 35 ms | 125 ms |", text
        )
        self.assertIn("archive | 293 | 2.8 s | 4.6 s |", text)
        self.assertIn("0 of 8,255. | 3 | 825 ms | 1.2 s |", text)
        with self.assertRaisesRegex(Failure, "0.out has 0 matches of /through the archive"):
            kubernetes.standby(printed(STANDBY.replace("archive at", "store at")))

    def test_lost_writes_are_added_up(self) -> None:
        lines = [
            f"| {event} | median 1.0s, longest 1.0s of [900.0µs, 1.0s]"
            + ", lost [3, 40]" * (event == "pod cut off")
            + " |\n"
            for event in kubernetes.EVENTS
        ]
        text = kubernetes.cluster(printed("".join(lines))).text
        self.assertIn("partitioned | 2 | 500 ms | 1.0 s | 43 |", text)
        self.assertIn("| A rolling update | 2 | 500 ms | 1.0 s | 0 |", text)
