//! Explores every order of messages, crashes, restarts and broken links.
//!
//! The model has one source, one target, a disk for each, a connection that can break and reopen,
//! and the bus, which eventually delivers an announced claim. A restart keeps only the disk. After
//! each step at most one side serves the slots. In a final state exactly one does, if it is alive.

use std::collections::{BTreeMap, BTreeSet};

use super::*;

const PERMIT: u64 = 9;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct World {
    /// None: dead.
    source: Option<SourceState>,
    /// On the source's disk: the target may claim.
    may_leave: bool,
    /// The source has taken an epoch above the target's.
    kept: bool,
    /// The source knows the target's claim.
    heard: bool,
    target_lives: bool,
    /// The state of the target's import, unless it was dropped.
    arrival: Option<TargetState>,
    /// On the target's disk: the slots are its own.
    claimed: bool,
    /// The target knows that the source has kept them.
    beaten: bool,
    /// TAKE is in flight, on the connection that carried the keys.
    take_request: bool,
    /// An outcome query is in flight, on another connection.
    question: bool,
    /// The target learns that its source's connection is gone.
    cut: bool,
    answer: Option<bool>,
    faults: u8,
}

impl World {
    fn source_serves(&self) -> bool {
        let owns = !self.heard || self.kept;
        self.source.is_some_and(|stage| !stage.is_closed() && stage != SourceState::Moved) && owns
    }

    fn target_serves(&self) -> bool {
        self.target_lives && self.claimed && !self.beaten
    }

    /// Both live, and the source has nothing more to do.
    fn is_settled(&self) -> bool {
        let done = matches!(self.source, Some(SourceState::Moved | SourceState::Stayed));
        done && self.target_lives
    }

    fn notify(&self, news: SourceEvent) -> Self {
        let mut next = self.clone();
        let Some(mut stage) = next.source else { return next };
        match stage.on(news) {
            Step::Nothing | Step::Close => {}
            Step::AskLeave => next.may_leave = true,
            Step::SayTake(_) => next.take_request = true,
            Step::AskOutcome => next.question = true,
            Step::Keep => {
                next.kept = true;
                next.may_leave = false;
                stage.on(SourceEvent::Kept);
            }
            Step::Open | Step::Revoke => next.may_leave = false,
        }
        next.source = Some(stage);
        next
    }

    /// All that can happen next without a fault.
    fn steps(&self) -> Vec<Self> {
        let mut all = Vec::new();
        if let Some(stage) = self.source {
            match stage {
                SourceState::Flowing => all.push(self.notify(SourceEvent::NearlyDone)),
                SourceState::Asking => {
                    all.extend([
                        self.notify(SourceEvent::MayLeave(PERMIT)),
                        self.notify(SourceEvent::MayNot),
                    ]);
                }
                SourceState::Closing(_) => {
                    all.extend([
                        self.notify(SourceEvent::AllSent),
                        self.notify(SourceEvent::TooSlow),
                    ]);
                }
                SourceState::Bound => {
                    if !self.take_request && !self.question && self.answer.is_none() {
                        all.push(self.notify(SourceEvent::Silence));
                    }
                    // A node counts as gone only after any announced claim has arrived.
                    if !self.target_lives && !self.heard {
                        all.push(self.notify(SourceEvent::Gone));
                    }
                }
                SourceState::Moved | SourceState::Stayed => {}
            }
            if self.claimed && self.target_lives && !self.kept && !self.heard {
                all.push(Self { heard: true, ..self.notify(SourceEvent::Claimed) });
            }
            if let Some(void) = self.answer {
                let news = if void { SourceEvent::Void } else { SourceEvent::Silence };
                all.push(Self { answer: None, ..self.clone() }.notify(news));
            }
        }
        self.target_steps(&mut all);
        all
    }

    fn target_steps(&self, all: &mut Vec<Self>) {
        if !self.target_lives {
            return;
        }
        let arrival = self.arrival;
        if self.take_request {
            let mut next = Self { take_request: false, ..self.clone() };
            if let Some(mut arrival) = arrival {
                arrival.take();
                next.arrival = Some(arrival);
            }
            all.push(next);
        }
        if arrival == Some(TargetState::Claiming) && !self.claimed {
            all.push(Self { claimed: true, arrival: None, ..self.clone() });
        }
        if self.cut && arrival.is_some_and(|arrival| arrival.abandoned() == Verdict::Drop) {
            all.push(Self { cut: false, take_request: false, arrival: None, ..self.clone() });
        }
        if self.question {
            let mut next = Self { question: false, ..self.clone() };
            match arrival.map(TargetState::abandoned) {
                Some(Verdict::Wait) => next.answer = Some(false),
                _ => {
                    next.arrival = None;
                    next.answer = Some(!self.claimed);
                }
            }
            all.push(next);
        }
    }

    /// A death, a restart, a cut link.
    fn faults(&self) -> Vec<Self> {
        let mut all = Vec::new();
        if self.faults == 0 {
            return all;
        }
        let world = Self { faults: self.faults - 1, ..self.clone() };
        let silent = Self { cut: true, question: false, answer: None, ..world.clone() };
        match self.source {
            Some(SourceState::Bound) => all.push(silent.clone()),
            Some(_) => all.push(silent.notify(SourceEvent::GiveUp)),
            None => {}
        }
        match self.source {
            Some(_) => all.push(Self { source: None, ..silent.clone() }),
            None => {
                // The permission on disk binds the next incarnation too.
                let stage = if self.may_leave { SourceState::Bound } else { SourceState::Stayed };
                all.push(Self { source: Some(stage), heard: false, ..world.clone() });
            }
        }
        all.push(if self.target_lives {
            Self { target_lives: false, arrival: None, take_request: false, ..silent }
        } else {
            // It hears of newer epochs before it serves; see `cluster/src/lease.rs`.
            Self { target_lives: true, beaten: self.kept, ..world }
        });
        all
    }
}

#[test]
fn at_most_one_side_serves_whatever_dies_and_one_does_in_the_end() {
    let start = World {
        source: Some(SourceState::Flowing),
        may_leave: false,
        kept: false,
        heard: false,
        target_lives: true,
        arrival: Some(TargetState::Flowing),
        claimed: false,
        beaten: false,
        take_request: false,
        question: false,
        cut: false,
        answer: None,
        faults: 4,
    };
    let (mut seen, mut open) = (BTreeMap::new(), vec![start]);
    while let Some(world) = open.pop() {
        if seen.contains_key(&world) {
            continue;
        }
        let (here, there) = (world.source_serves(), world.target_serves());
        assert!(!(here && there), "both serve: {world:?}");
        assert!(!world.is_settled() || here || there, "nobody serves: {world:?}");
        let steps = world.steps();
        open.extend(steps.iter().cloned().chain(world.faults()));
        seen.insert(world, steps);
    }
    assert!(seen.len() > 200, "{} states", seen.len());
    // From everywhere the end can be reached without another fault, unless one of them is dead.
    let mut ends: BTreeSet<&World> = seen.keys().filter(|world| world.is_settled()).collect();
    assert!(ends.iter().any(|end| end.source_serves()) && ends.iter().any(|e| e.target_serves()));
    loop {
        let reaches = |steps: &Vec<World>| steps.iter().any(|next| ends.contains(next));
        let more: Vec<&World> = seen
            .iter()
            .filter(|(world, steps)| !ends.contains(world) && reaches(steps))
            .map(|(world, _)| world)
            .collect();
        if more.is_empty() {
            break;
        }
        ends.extend(more);
    }
    let lives = |world: &&World| world.source.is_some() && world.target_lives;
    let stuck = seen.keys().filter(lives).find(|world| !ends.contains(world));
    assert_eq!(stuck, None, "nothing leads out of here");
}
