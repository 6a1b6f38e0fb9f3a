//! Runs one attempt of an import, and obeys the user's requests during it.
//!
//! ```text
//!   read the record ─┬─ it has positions ────────────────────┬─> follow
//!          │         └─> check the source ─> replace the copy ─┘      │
//!          └── force            └── SourceLostData                   └── cutover, force, recopy
//! ```
//!
//! A call to the source can block for a minute. A second thread therefore refuses the cutovers that
//! cannot succeed, and disconnects the source if it delays a forced one.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::{Duration, Instant};

use holdfast_wire::backup_agent::{Cutover, ImportJob};

use super::Agent;
use crate::error::{Reason, Result, lock};
use crate::import::{Foreign, Import, Record};
use crate::net::Sockets;
use crate::target::Target;

const STEP: Duration = Duration::from_millis(20);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a forced cutover waits for the last writes of a source that does not answer.
const FORCE_TIMEOUT: Duration = Duration::from_secs(5);

struct Importer<'a> {
    agent: &'a Agent,
    job: &'a ImportJob,
    sockets: Sockets,
    /// The target has a complete copy, of this attempt or an earlier one.
    is_whole: AtomicBool,
    is_over: AtomicBool,
}

/// Returns the summary, or `None` if the user has asked for a new copy.
pub(super) fn attempt(
    agent: &Agent,
    job: &ImportJob,
    target: &mut Target,
) -> Result<Option<String>> {
    let record = Record::read(target)?;
    let scan_only = job.scan_only || agent.must_scan.load(SeqCst);
    let job = &ImportJob { scan_only, ..job.clone() };
    let (is_whole, is_over) = (record.can_open().into(), false.into());
    let importer = Importer { agent, job, sockets: Sockets::default(), is_whole, is_over };
    {
        let refused = &mut lock(&agent.state).refused_cutover;
        *refused = refused.take().or(record.refused_cutover.clone());
    }
    importer.refuse_hopeless();
    let result = std::thread::scope(|scope| {
        scope.spawn(|| importer.watch());
        let result = if importer.is_forced() { Ok(None) } else { importer.run(record, target) };
        importer.is_over.store(true, SeqCst);
        result
    });
    if matches!(result, Ok(Some(_))) || !importer.is_forced() {
        return result;
    }
    if result.is_err() {
        // Its queue may end within a transaction.
        *target = Target::connect(&agent.nodes)?;
    }
    let keys = target.finish().inspect_err(|error| {
        if let Some(request) = importer.request().filter(|_| error.reason == Reason::TargetTooSmall)
        {
            importer.refuse(request, error.to_string());
        }
    })?;
    let mut summary =
        format!("kept {keys} keys as they were, without comparing them with the source");
    if Record::read(target)?.has_older {
        summary += "; a new copy was interrupted, so some keys are older than others";
    }
    Ok(Some(summary))
}

impl Importer<'_> {
    /// The cutover that has not been tried yet.
    fn request(&self) -> Option<Cutover> {
        let state = lock(&self.agent.state);
        let tried = state.refused_cutover.as_ref().map(|(id, _)| id);
        state.instructions.cutover.clone().filter(|request| Some(&request.id) != tried)
    }

    fn is_forced(&self) -> bool {
        self.is_whole.load(SeqCst)
            && self.request().is_some_and(|request| request.force && request.pause_seconds == 0)
    }

    /// The user's consent to give up the copy, unless that copy has used it up.
    fn consent(&self, record: &Record) -> Option<String> {
        let given = lock(&self.agent.state).instructions.recopy.clone();
        given.filter(|id| Some(id) != record.recopy.as_ref())
    }

    fn refuse(&self, request: Cutover, why: String) {
        tracing::warn!("The cutover was refused: {why}.");
        lock(&self.agent.state).refused_cutover = Some((request.id, why));
    }

    /// A request is refused, not delayed, so that it cannot take effect when nobody expects it.
    fn refuse_hopeless(&self) {
        let Some(request) = self.request() else { return };
        let is_following = lock(&self.agent.state).lag.is_some();
        let why = if request.force && request.pause_seconds > 0 {
            "a forced cutover cannot pause the source; leave out --pause-source".to_owned()
        } else if !self.is_whole.load(SeqCst) {
            "the first copy is not complete yet".to_owned()
        } else if request.force || is_following {
            return;
        } else {
            let failure = self.agent.load.read().failure;
            let why =
                failure.map_or("it is being checked or copied again".to_owned(), |one| one.message);
            format!("the source is not being followed: {why}")
        };
        self.refuse(request, why);
    }

    fn watch(&self) {
        let mut unforced = Instant::now();
        while !self.is_over.load(SeqCst) {
            self.refuse_hopeless();
            if !self.is_forced() {
                unforced = Instant::now();
            } else if unforced.elapsed() > FORCE_TIMEOUT {
                self.sockets.disconnect();
            }
            std::thread::sleep(STEP);
        }
    }

    fn run(&self, old: Record, target: &mut Target) -> Result<Option<String>> {
        let has_consent = self.consent(&old).is_some();
        if old.address != self.job.address && !self.job.scan_only && !self.job.once {
            self.follow_address(&old.address, target)?;
        }
        let mut import = Import::new(self.job, old, &self.sockets, target, &self.agent.load);
        let mut begun = Ok(());
        if has_consent || !import.resume()? {
            import.connect()?;
            if self.consent(import.record()).is_none() {
                import.check_loss()?;
            }
            while !self.is_forced() && !import.is_delivering()? {}
            if self.is_forced() {
                return Ok(None);
            }
            self.is_whole.store(false, SeqCst);
            let recopy = lock(&self.agent.state).instructions.recopy.clone();
            begun = match import.replace_copy(recopy) {
                // With TargetTooSmall, the older copy leaves no room even for the record.
                Err(error) if error.reason != Reason::TargetTooSmall => return Err(error),
                result => result,
            };
        }
        let result = begun.and_then(|()| self.follow(&mut import));
        // A new copy at the user's request tries PSYNC again.
        let is_kept = self.agent.must_scan.load(SeqCst) && !matches!(result, Ok(None));
        self.agent.must_scan.store(is_kept || import.is_forbidden(), SeqCst);
        let (is_whole, has_older) = (import.record().is_whole, import.record().has_older);
        match result.as_ref().map_err(|error| error.reason) {
            Ok(Some(_)) | Err(Reason::ClusterUnavailable | Reason::AgentTooSmall) => {}
            Ok(None) => import.save()?,
            Err(_) if import.is_refused() => drop(import.save()),
            // This copy cannot be completed. The error of the attempt says more than one from here.
            // An older copy that overfills the cluster cannot be opened either.
            Err(reason @ (Reason::TargetTooSmall | Reason::UnsupportedData))
                if !is_whole && (reason == Reason::TargetTooSmall || !has_older) =>
            {
                self.is_whole.store(false, SeqCst);
                let _ = Target::connect(&self.agent.nodes).and_then(|mut target| target.clear());
            }
            // The stream would bring the same request again, even after a repair of the source.
            Err(Reason::TargetTooSmall | Reason::UnsupportedData) => self.start_over(&mut import),
            Err(_) => drop(import.save()),
        }
        result
    }

    /// Keeps the positions if the new address leads to the same history, as after a failover.
    fn follow_address(&self, old: &str, target: &mut Target) -> Result {
        if !target.has_followed(old)? {
            return Ok(());
        }
        // A new copy may still need `target` without positions.
        let mut other = Target::connect(&self.agent.nodes)?;
        other.read_positions()?;
        Foreign::pass_on(&mut Foreign::for_standby(self.job, &self.sockets), &mut other)
    }

    /// Keeps the copy, but makes the next attempt replace it.
    fn start_over(&self, import: &mut Import<'_>) {
        let _ = import.save();
        let _ = Target::connect(&self.agent.nodes).and_then(|mut target| target.keep());
    }

    fn follow(&self, import: &mut Import<'_>) -> Result<Option<String>> {
        let mut checked = Instant::now();
        self.is_whole.store(import.record().can_open(), SeqCst);
        while self.consent(import.record()).is_none() {
            if self.is_forced() {
                return if import.is_following() {
                    import.drain(true).map(|_| None)
                } else {
                    Ok(None)
                };
            }
            if let Some(summary) = self.step(import, &mut checked)? {
                return Ok(Some(summary));
            }
        }
        Ok(None)
    }

    fn step(&self, import: &mut Import<'_>, checked: &mut Instant) -> Result<Option<String>> {
        let is_following = lock(&self.agent.state).lag.is_some();
        if let Some(request) = self.request().filter(|request| is_following && !request.force) {
            match import.cut_over(&request) {
                Ok(Ok(summary)) => return Ok(Some(summary)),
                Ok(Err(why)) => self.refuse(request, why.to_string()),
                Err(error) => {
                    self.refuse(request, error.to_string());
                    if error.reason == Reason::ContentMismatch {
                        self.start_over(import);
                    }
                    return Err(error);
                }
            }
        }
        import.run_for(STEP)?;
        if checked.elapsed() < CHECK_INTERVAL && import.is_following() == is_following {
            return Ok(None);
        }
        import.record().refused_cutover.clone_from(&lock(&self.agent.state).refused_cutover);
        let lag = import.check()?;
        self.is_whole.store(import.record().can_open(), SeqCst);
        if self.job.once && import.record().is_whole {
            return import.finish_once().map(Some);
        }
        // The failure of an earlier attempt stays until this one knows better.
        let (hold, known) = (import.hold(), self.agent.load.read().failure);
        if (hold.is_some() || lag.is_some()) && hold.map(Into::into) != known {
            hold.iter().for_each(|error| tracing::warn!("Not following: {error}."));
            self.agent.load.update(|now| now.failure = hold.map(Into::into));
        }
        (lock(&self.agent.state).lag, *checked) = (lag, Instant::now());
        Ok(None)
    }
}
