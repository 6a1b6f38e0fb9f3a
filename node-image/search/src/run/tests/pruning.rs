//! Compares what windows count and rank with the result of scoring every document.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_types::random::Random;
use holdfast_wire::slot::Slot;

use super::*;
use crate::index::WINDOW;
use crate::task::Scorer;

/// The last two text fields share a bit in the postings.
const FIELDS: &str = "SCHEMA a TEXT WEIGHT 20 b TEXT NOSTEM c TEXT INDEXEMPTY d TEXT e TEXT \
                      f TEXT g TAG INDEXMISSING n NUMERIC";
const KEYS: u64 = 2 * WINDOW as u64 + 500;

struct Corpus {
    node: Node,
    random: Random,
}

impl Corpus {
    fn new(options: &str, seed: u64) -> Self {
        let node = Node::new(&format!("{options} {FIELDS}"));
        let mut corpus = Self { node, random: Random::new(seed) };
        (0..KEYS).for_each(|key| corpus.write(key));
        corpus
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.below(choices.len() as u64) as usize]
    }

    fn term(&mut self) -> String {
        let choices = self.pick(&[2, 2, 8, 100, 5000]);
        format!("wa{}lk{}", self.random.below(choices), self.pick(&["", "", "", "ing"]))
    }

    fn write(&mut self, key: u64) {
        let mut fields = BTreeMap::new();
        for _ in 0..self.random.below(4) {
            // A long one has more positions and a higher frequency than a posting holds.
            let len_max = if self.random.below(200) == 0 { 600 } else { 8 };
            let terms: Vec<_> = (0..self.random.below(len_max)).map(|_| self.term()).collect();
            fields.insert(self.pick(&["a", "b", "b", "c", "e", "f"]), terms.join(" "));
        }
        fields.insert("g", format!("{},{}", self.random.below(3), self.random.below(300)));
        fields.insert("n", (self.random.below(2000) as i64 - 500).to_string());
        fields.insert("s", self.pick(&["0", "0.3", "1", "7", "-1"]).into());
        fields.remove(self.pick(&["g", "n", "s", "", ""]));
        self.node.set(&format!("k{key}"), &Vec::from_iter(fields));
    }

    /// Rewrites, adds or deletes a key.
    fn change(&mut self) {
        let key = self.random.below(KEYS + 500);
        match self.random.below(3) {
            0 => self.node.delete(&format!("k{key}")),
            _ => self.write(key),
        }
    }

    fn query(&mut self, depth: u64) -> String {
        if depth > 0 {
            let [left, right] = [depth - 1, self.random.below(depth)].map(|it| self.query(it));
            let weight = self.pick(&["0", "0.1", "30", "1e40"]);
            return match self.random.below(10) {
                0 => format!("((({left})=>{{$weight:{weight}}}) | {right})"),
                1 => format!("({left} | (-{right}))"),
                _ => format!("({left} {}{right})", self.pick(&["", "", "| ", "| ", "-", "~"])),
            };
        }
        let ([x, y, z], number) = ([0; 3].map(|_| self.term()), self.random.below(12));
        let scope = self.pick(&["", "", "", "", "@a:", "@e:", "@b|f:", "@e|f:"]);
        match self.random.below(16) {
            0..3 => format!("({scope}\"{x} {y}\")"),
            3 => format!("({scope}\"{x} {y} {z}\")"),
            4 => format!("({scope}wa{number}*)"),
            5 => format!("(({x} {y})=>{{$slop:1}})"),
            6 => format!("@g:{{{number}|{}}}", self.pick(&["1", "77", "12*"])),
            7 => format!("@n:[0 {}]", number.pow(3)),
            8 => self.pick(&["(*)", "ismissing(@g)", "(*0lk)"]).into(),
            _ => format!("({scope}{x})"),
        }
    }

    fn selection(&mut self) -> (String, Selection) {
        let depth = self.random.below(3);
        let (query, limit) = (self.query(depth), self.pick(&[0, 1, 10, 10, 100]));
        let (ranking, scorer) = match self.random.below(10) {
            choice @ 0..2 => (by("n", choice == 0), None),
            2 => (Ranking::Score, Some(Scorer::TfIdf)),
            _ => (Ranking::Score, Some(Scorer::Bm25Std)),
        };
        let selection = Selection { scorer, ranking, limit, ..self.node.selection(&query, &[]) };
        (query, selection)
    }

    fn run(&mut self, selection: &Selection) -> (Rows, usize) {
        let (rows, steps) = self.node.measure(Task::Select(selection.clone().into()), STEP_WORK);
        (rows, steps.iter().sum())
    }

    /// With INKEYS, a run reads no postings.
    fn score_all(&mut self, mut selection: Selection) -> Rows {
        let keys = self.node.index.keys().after(None).map(|(key, _)| key.to_vec());
        selection.query.in_keys = keys.collect::<BTreeSet<_>>().into_iter().collect();
        self.run(&selection).0
    }
}

#[test]
fn results_and_scores_equal_those_of_scoring_every_document() {
    for (seed, options) in [(0, "SCORE 0.5"), (1, "SCORE_FIELD s")] {
        let (mut corpus, mut large) = (Corpus::new(options, seed), 0);
        for round in 0..150 {
            (0..40).for_each(|_| corpus.change());
            corpus.node.slots = Slot::all().filter(|slot| round % 5 > 0 || slot.0 > 4000).collect();
            let (query, selection) = corpus.selection();
            let (found, expected) = (corpus.run(&selection).0, corpus.score_all(selection));
            assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{options}: {query}");
            large += usize::from(found.total > 1000);
        }
        assert!(large > 30, "{large}");
    }
}

#[test]
fn keys_that_change_between_windows_are_counted_once() {
    let mut node = Node::new("SCHEMA t TEXT");
    for (query, rewrites) in [("old|new", 20), ("old*|new*", 20), ("-gone", 20), ("old|new", 200)] {
        (0..KEYS).for_each(|key| node.delete(&format!("k{key}")));
        (0..KEYS).for_each(|key| node.set(&format!("k{key}"), &[("t", "old")]));
        node.set(&format!("k{}", KEYS - 1), &[("t", "gone")]);
        let selection = Selection { limit: 0, ..node.selection(query, &[]) };
        let mut run = Run { step_work: 1, ..Run::new(Task::Select(selection.into())) };
        // The plan, and the first window.
        (0..2).for_each(|_| assert!(node.step(&mut run).0.is_none()));
        // A key that was counted comes back with an id of the last window.
        ["k0", &format!("k{}", KEYS - 1)].iter().for_each(|key| node.delete(key));
        ["other", "k0"].iter().for_each(|key| node.set(key, &[("t", "old")]));
        // A term that the plan lacks gets the id of one that it has.
        (0..rewrites).for_each(|at| node.set(&format!("k{}", 5000 + at), &[("t", "new")]));
        let rows = std::iter::repeat_with(|| node.step(&mut run).0).flatten().next().unwrap();
        assert_eq!(rows.total, KEYS - 1, "{query}");
        node.delete("other");
    }
}

#[test]
fn the_best_rows_cost_a_fraction_of_all_rows() {
    let mut corpus = Corpus::new("", 2);
    for query in ["wa0lk", "wa0lk|wa1lk|wa2lk", "wa0lk wa1lk", "\"wa0lk wa1lk\"", "wa0* @g:{1}"] {
        let (ranking, scorer) = (Ranking::Score, Some(Scorer::Bm25Std));
        let selection =
            Selection { scorer, ranking, limit: 10, ..corpus.node.selection(query, &[]) };
        let unbounded = Selection { scorer: Some(Scorer::Bm25StdTanh), ..selection.clone() };
        let [pruned, whole] = [selection, unbounded].map(|it| corpus.run(&it).1);
        assert!(2 * pruned < whole, "{query}: {pruned} {whole}");
    }
}

#[test]
fn rare_terms_find_all_of_their_common_documents() {
    let (mut corpus, mut totals) = (Corpus::new("", 4), BTreeSet::new());
    for first in 8..60 {
        (0..40).for_each(|_| corpus.change());
        let query = format!("wa{first}lk wa{}lk {}", first + 40, corpus.pick(&["", "", "-wa0lk"]));
        let (ranking, scorer) = (Ranking::Score, Some(Scorer::Bm25Std));
        let selection =
            Selection { scorer, ranking, limit: 10, ..corpus.node.selection(&query, &[]) };
        let (found, expected) = (corpus.run(&selection).0, corpus.score_all(selection));
        assert_eq!(format!("{found:?}"), format!("{expected:?}"), "{query}");
        totals.insert(found.total);
    }
    assert!(totals.len() > 3, "{totals:?}");
}

#[test]
fn windows_in_which_rare_terms_do_not_meet_are_skipped_unless_they_change() {
    let mut node = Node::new("SCHEMA t TEXT");
    for key in 0..KEYS {
        let text = match key % 200 {
            _ if key == KEYS - 1 => "x walked",
            0 => "x z",
            100 => "walking",
            _ => "other",
        };
        node.set(&format!("k{key}"), &[("t", text)]);
    }
    let mut total_and_steps = |query, rewritten: Option<&str>| {
        let selection = Selection { limit: 0, ..node.selection(query, &[]) };
        let mut run = Run { step_work: 1, ..Run::new(Task::Select(selection.into())) };
        assert!(node.step(&mut run).0.is_none());
        rewritten.into_iter().for_each(|key| node.set(key, &[("t", "x walks")]));
        (1..).find_map(|steps| Some((node.step(&mut run).0?.total, steps))).unwrap()
    };
    let [(total, steps), (_, of_all_windows)] =
        ["x walk", "x z"].map(|it| total_and_steps(it, None));
    assert_eq!((total, steps + 2), (1, of_all_windows));
    assert_eq!(total_and_steps("x walk", Some("k200")).0, 2);
}

#[test]
fn a_window_that_takes_too_long_is_left_to_its_documents() {
    let mut corpus = Corpus::new("", 3);
    let query = format!("wa3lk{}", " | (@n:[0 1] -wa0lk) | -@n:[-400 inf]".repeat(5));
    let selection = Selection { limit: 0, ..corpus.node.selection(&query, &[]) };
    let (rows, steps) = corpus.node.measure(Task::Select(selection.clone().into()), STEP_WORK);
    assert_eq!(rows.total, corpus.score_all(selection).total);
    assert!((10..12).contains(&(steps.iter().max().unwrap() / STEP_WORK)), "{steps:?}");
}

#[test]
fn a_pattern_does_not_match_an_empty_text() {
    let mut node = Node::new("SCHEMA t TEXT INDEXEMPTY");
    (0..50).for_each(|key| node.set(&format!("k{key}"), &[("t", "")]));
    let selections = ["%x%", "-%x%"].map(|it| Selection { limit: 0, ..node.selection(it, &[]) });
    assert_eq!(selections.map(|it| node.answer(Task::Select(it.into())).total), [0, 50]);
}

#[test]
fn a_deletion_during_a_run_does_not_hide_the_best_row() {
    for query in ["word", "wor*", "@g:{x}"] {
        let mut node = Node::new("SCHEMA t TEXT g TAG");
        (0..WINDOW).for_each(|key| node.set(&format!("k{key}"), &[("t", "word more"), ("g", "x")]));
        node.set("shortest", &[("t", "word"), ("g", "x")]);
        let (scorer, ranking) = (Some(Scorer::Bm25Std), Ranking::Score);
        let selection = Selection { scorer, ranking, limit: 1, ..node.selection(query, &[]) };
        let mut run = Run { step_work: 1, ..Run::new(Task::Select(selection.into())) };
        assert!(node.step(&mut run).0.is_none());
        node.delete("k0");
        let rows = std::iter::repeat_with(|| node.step(&mut run).0).flatten().next().unwrap();
        assert_eq!(key(&rows.rows[0]), "shortest", "{query}");
    }
}
