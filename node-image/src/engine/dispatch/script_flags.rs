//! Derives a command's flags from those of the script or function that it runs.
//!
//! A plain EVAL may or may not write. A function, or a script with flags in its shebang, declares
//! it. The dispatcher then knows in advance whether it waits during a write pause, makes a
//! transaction a writing one, or may run on a replica.

use super::spec::{Command, Flags, Group};
use crate::engine::core::Core;
use crate::engine::runtime_catalog::scripts;
use crate::lua::shebang::{self, ScriptFlags};

/// The flags of a request: those of its command, or of the script or function that it would run.
pub(super) fn flags(core: &Core, command: &Command, args: &[&[u8]]) -> Flags {
    if command.group != Group::Scripting {
        return command.flags;
    }
    let what = args.get(1).copied().unwrap_or_default();
    let of_text = |text| shebang::of_script(text).ok().map(|head| head.flags);
    let said = match (command.container, command.name) {
        ("", "eval" | "eval_ro") => of_text(what),
        ("", "evalsha" | "evalsha_ro") => {
            core.scripts.flags(what).or_else(|| of_text(scripts::text(core, what)?))
        }
        ("", "fcall" | "fcall_ro") => core.functions.flags(what),
        _ => None,
    };
    match said {
        Some(said) if !said.has(ScriptFlags::UNSAID) => with(command.flags, said),
        _ => command.flags,
    }
}

fn with(flags: Flags, said: ScriptFlags) -> Flags {
    const OPEN: Flags =
        Flags::STALE.and(Flags::DENYOOM).and(Flags::WRITE).and(Flags::MAY_REPLICATE);
    let mut flags = Flags(flags.0 & !OPEN.0);
    if !said.has(ScriptFlags::NO_WRITES) {
        flags = flags.and(Flags::WRITE);
        if !said.has(ScriptFlags::ALLOW_OOM) {
            flags = flags.and(Flags::DENYOOM);
        }
    }
    if said.has(ScriptFlags::ALLOW_STALE) { flags.and(Flags::STALE) } else { flags }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_that_says_nothing_writes_and_needs_memory_and_a_primary() {
        let flags = with(Flags::STALE.and(Flags::MAY_REPLICATE), ScriptFlags::default());
        assert_eq!(flags, Flags::WRITE.and(Flags::DENYOOM));
        let flags = with(Flags::NOSCRIPT, ScriptFlags::ALLOW_OOM);
        assert_eq!(flags, Flags::WRITE.and(Flags::NOSCRIPT));
        let reads = ScriptFlags(ScriptFlags::NO_WRITES.0 | ScriptFlags::ALLOW_STALE.0);
        assert_eq!(with(Flags::MAY_REPLICATE, reads), Flags::STALE);
    }
}
