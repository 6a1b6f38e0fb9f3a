//! Connects the functions that scripts call to the session of the running script.
//!
//! The functions live as long as their Lua state, so a call creates none. A session borrows the
//! `Core` for one run, and is stored in a thread-local slot for exactly that time. The slot is
//! empty while the session is in use, so it is never re-entered.

use holdfast_wire::resp::reply::ReplyBuf;
use scoped_tls_hkt::scoped_thread_local;

use crate::messages::reply::CommandError;

scoped_thread_local!(static mut HOST: for<'a> &'a mut (dyn Host + 'a));

/// The error for calling a saved `redis` function while no script is running.
pub(crate) const OUTSIDE: &str = "ERR redis.call can only be called inside a script invocation";

/// The services available to running Lua code. A library that is registering its functions gets
/// only the periodic `tick`.
pub(crate) trait Host {
    /// Runs a command: its reply, or why it was refused.
    fn command(&mut self, _args: &[&[u8]]) -> Result<ReplyBuf, CommandError> {
        Err(CommandError::new(OUTSIDE))
    }

    /// Whether the script's user may run a command.
    fn may_run(&mut self, _args: &[&[u8]]) -> Result<bool, CommandError> {
        Err(CommandError::new(OUTSIDE))
    }

    /// Selects RESP3 or RESP2 for the replies that the script receives.
    fn set_resp3(&mut self, _resp3: bool) {}

    /// Selects where effects are propagated. Returns an error message if that is refused.
    fn set_repl(&mut self, _wanted: u8) -> Option<&'static str> {
        None
    }

    /// Instructions that the code may run; `None`: any number.
    fn instructions_max(&self) -> Option<u64> {
        None
    }

    /// Sends a reply to the debugging client and waits for its next request. `None` if it has
    /// disconnected or the script must stop.
    fn converse(&mut self, _answer: &[u8]) -> Option<Vec<Vec<u8>>> {
        None
    }

    /// Serves the other clients. Returns true if the script must stop.
    fn tick(&mut self) -> bool;
}

/// Makes the host available while `run` executes.
pub(crate) fn lend<R>(host: &mut (dyn Host + '_), run: impl FnOnce() -> R) -> R {
    HOST.set(host, run)
}

/// Calls the host. `None` if there is none or it is already in a call.
pub(crate) fn ask<R>(question: impl FnOnce(&mut dyn Host) -> R) -> Option<R> {
    HOST.is_set().then(|| HOST.with(|host| question(host)))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Counting(u32);

    impl Host for Counting {
        fn tick(&mut self) -> bool {
            self.0 += 1;
            // The host is in a call, so a nested call does not find it.
            ask(|host| host.tick()).is_some()
        }
    }

    #[test]
    fn a_host_is_found_while_it_is_lent_and_never_twice_at_once() {
        let mut host = Counting(0);
        assert_eq!(ask(|host| host.tick()), None);
        assert_eq!(lend(&mut host, || ask(|host| host.tick())), Some(false));
        assert_eq!(ask(|host| host.tick()), None);
        assert_eq!(host.0, 1);
    }
}
