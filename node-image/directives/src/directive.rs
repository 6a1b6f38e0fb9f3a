//! One row of the table of directives.

use super::{Kind, Name, When};

/// One directive.
#[derive(Debug)]
pub struct Directive {
    /// Its name in code, which is also its index in the table.
    pub id: Name,
    /// Its name in the configuration file.
    pub name: &'static str,
    /// An alternative name, or empty.
    pub alias: &'static str,
    /// How it is read.
    pub kind: Kind,
    /// The default value, in the file's syntax.
    pub default: &'static str,
    /// When a change takes effect.
    pub when: When,
    /// What it does.
    pub doc: &'static str,
}

impl Directive {
    /// True for test directives, which CONFIG GET shows only when asked for by exact name.
    pub fn is_hidden(&self) -> bool {
        matches!(
            self.id,
            Name::RdbKeySaveDelay
                | Name::KeyLoadDelay
                | Name::LoadingProcessEventsIntervalBytes
                | Name::UseExitOnPanic
                | Name::WatchdogPeriod
                | Name::LuaEnableDeprecatedApi
                | Name::ReplicaIgnoreDiskWriteErrors
        )
    }

    /// Why it has no effect, if it has none.
    pub fn why_ignored(&self) -> Option<&'static str> {
        self.doc.strip_prefix("Ignored: ").map(|why| why.trim_end_matches('.'))
    }

    /// True when it must not be logged.
    pub fn is_secret(&self) -> bool {
        matches!(
            self.id,
            Name::Requirepass
                | Name::Masterauth
                | Name::Masteruser
                | Name::TlsKeyFilePass
                | Name::TlsClientKeyFilePass
                | Name::HashSeed
        )
    }
}

// A macro, since a function cannot make an enumeration and a table from one list, and two lists
// would have to be kept in the same order by hand.
macro_rules! directives {
    ($($id:ident $name:literal $alias:literal $kind:expr, $default:literal, $when:expr,
       $doc:literal;)*) => {
        /// Names of directives, in the order of the table.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Name {
            $(#[doc = $doc] $id,)*
        }

        /// Every directive.
        pub static TABLE: &[Directive] = &[
            $(Directive {
                id: Name::$id,
                name: $name,
                alias: $alias,
                kind: $kind,
                default: $default,
                when: $when,
                doc: $doc,
            },)*
        ];
    };
}

pub(crate) use directives;
