//! `rename-command`: renamed and disabled commands.
//!
//! Only requests from clients and scripts are translated. ACL rules, the slow log, the append-only
//! file and replicas use the original names. A renamed command thus cannot escape a rule, and is
//! understood by a node without the same renames.

/// Finds a command by name, in any case. Returns its own name, and whether it is a plain command,
/// which can take the fast path.
pub(crate) type Lookup<'a> = &'a dyn Fn(&[u8]) -> Option<(&'static str, bool)>;

/// What a request's command name refers to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// The name is not affected by a rename.
    Itself,
    /// The command of this name.
    Of(&'static str),
    /// Nothing, because that command was renamed or disabled.
    Nothing,
}

/// The renames of a configuration.
#[derive(Debug, Clone, Default)]
pub struct Renamed {
    /// Each command's original name and its new name, which is empty if it is disabled.
    pairs: Vec<(&'static str, String)>,
    concerns_plain: bool,
}

impl Renamed {
    /// Applies the arguments of a `rename-command` line.
    pub(crate) fn rename(&mut self, args: &[&str], find: Lookup<'_>) -> Result<(), String> {
        let [old, new] = args else { return Err("wrong number of arguments".into()) };
        let name = match self.meaning(old.as_bytes()) {
            Meaning::Itself => find(old.as_bytes()).map(|(name, _)| name),
            Meaning::Of(name) => Some(name),
            Meaning::Nothing => None,
        };
        let name = name.ok_or_else(|| "No such command in rename-command".to_owned())?;
        self.pairs.retain(|(known, _)| *known != name);
        let is_taken = match self.meaning(new.as_bytes()) {
            Meaning::Itself => *new != name && find(new.as_bytes()).is_some(),
            Meaning::Of(_) => true,
            Meaning::Nothing => false,
        };
        if is_taken {
            return Err("Target command name already exists".into());
        }
        self.concerns_plain |= find(name.as_bytes()).is_some_and(|(_, is_plain)| is_plain);
        self.pairs.push((name, (*new).to_owned()));
        Ok(())
    }

    /// True if a plain command, which can take the fast path, is renamed.
    pub(crate) fn concerns_plain(&self) -> bool {
        self.concerns_plain
    }

    /// Resolves a command name, ignoring case.
    pub(crate) fn meaning(&self, arg: &[u8]) -> Meaning {
        if self.pairs.is_empty() || arg.is_empty() {
            return Meaning::Itself;
        }
        let is = |name: &str| name.as_bytes().eq_ignore_ascii_case(arg);
        match self.pairs.iter().find(|(_, new)| is(new)) {
            Some((name, _)) => Meaning::Of(name),
            None if self.pairs.iter().any(|(name, _)| is(name)) => Meaning::Nothing,
            None => Meaning::Itself,
        }
    }

    /// Returns the request with the command's original name, or `None` if it needs no change. Fails
    /// if the name was renamed away or disabled.
    pub(crate) fn translated<'a>(
        &self,
        args: &[&'a [u8]],
    ) -> Result<Option<Vec<&'a [u8]>>, DisabledCommand> {
        let Some((arg, rest)) = args.split_first() else { return Ok(None) };
        match self.meaning(arg) {
            Meaning::Itself => Ok(None),
            Meaning::Of(name) => Ok(Some([&[name.as_bytes()], rest].concat())),
            Meaning::Nothing => Err(DisabledCommand),
        }
    }
}

/// The request uses a command name that was renamed away or disabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DisabledCommand;

#[cfg(test)]
mod tests {
    use super::*;

    const FIND: Lookup<'static> = &|name| crate::commands::table::get().for_rename(name);

    fn renamed(lines: &[[&str; 2]]) -> Renamed {
        let mut renamed = Renamed::default();
        lines.iter().for_each(|line| renamed.rename(line, FIND).unwrap());
        renamed
    }

    #[test]
    fn a_renamed_command_is_known_by_its_new_name_only() {
        let renamed = renamed(&[["FLUSHALL", "badger"], ["keys", ""]]);
        assert_eq!(renamed.meaning(b"Badger"), Meaning::Of("flushall"));
        assert_eq!(renamed.meaning(b"flushall"), Meaning::Nothing);
        assert_eq!(renamed.meaning(b"KEYS"), Meaning::Nothing);
        assert_eq!(renamed.meaning(b"get"), Meaning::Itself);
        let args: [&[u8]; 2] = [b"BADGER", b"async"];
        assert_eq!(renamed.translated(&args), Ok(Some(vec![&b"flushall"[..], b"async"])));
        assert!(!renamed.concerns_plain());
    }

    #[test]
    fn names_can_be_exchanged_and_renamed_again() {
        let renamed = renamed(&[["get", "read"], ["set", "get"], ["read", "fetch"]]);
        assert_eq!(renamed.meaning(b"get"), Meaning::Of("set"));
        assert_eq!(renamed.meaning(b"fetch"), Meaning::Of("get"));
        assert_eq!(renamed.meaning(b"read"), Meaning::Itself);
        assert!(renamed.concerns_plain());
    }

    #[test]
    fn no_rename_hides_another_command() {
        let mut renamed = renamed(&[["flushall", "badger"]]);
        assert!(renamed.rename(&["get", "set"], FIND).unwrap_err().contains("already exists"));
        assert!(renamed.rename(&["get", "badger"], FIND).unwrap_err().contains("already exists"));
        assert!(renamed.rename(&["flushall", "x"], FIND).unwrap_err().contains("No such command"));
        assert!(renamed.rename(&["nothing", "x"], FIND).unwrap_err().contains("No such command"));
    }
}
