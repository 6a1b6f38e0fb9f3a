//! Parses `cases.txt`: data sets, families of cases, and excluded commands.

use std::collections::HashMap;

use super::script::Script;
use super::verdict::Limit;
use crate::Failure;

/// The table's text.
pub const CASES: &str = include_str!("cases.txt");

/// One row of the table.
#[derive(Debug)]
pub struct Case {
    /// The measured steps as written, and the data set.
    pub name: String,
    /// The name of the data set that it starts from.
    pub data: String,
    /// The power of `N` that the documented complexity implies for it, ignoring logarithms.
    pub exponent: i32,
    /// Steps before the measurement.
    pub before: Script,
    /// What is measured.
    pub measured: Script,
    /// Steps that restore the server's state.
    pub after: Script,
    /// The limits that it may exceed, and why.
    pub exception: Option<(Vec<Limit>, String)>,
}

/// Cases that run on the same kind of server.
#[derive(Debug)]
pub struct Family {
    /// For `--only`.
    pub name: String,
    /// Cluster mode, on shared servers; otherwise standalone, on new servers for each case.
    pub cluster: bool,
    /// Further directives.
    pub options: Vec<String>,
    /// Its cases.
    pub cases: Vec<Case>,
}

/// The whole table.
#[derive(Debug, Default)]
pub struct Table {
    /// The steps that build each data set.
    pub data: HashMap<String, Script>,
    /// In the order of the file.
    pub families: Vec<Family>,
    excluded: Vec<String>,
}

impl Table {
    /// Reads the table; an error names the line.
    pub fn parse(text: &str) -> Result<Self, Failure> {
        let mut table = Self::default();
        table.data.insert("-".to_owned(), Script::default());
        for (number, line) in (1..).zip(text.lines()) {
            if !line.is_empty() && !line.starts_with('#') {
                table.add(line).map_err(|error| format!("cases.txt:{number}: {error}"))?;
            }
        }
        Ok(table)
    }

    fn add(&mut self, line: &str) -> Result<(), Failure> {
        let columns: Vec<&str> = line.split('|').map(str::trim).collect();
        match *columns {
            ["data", name, steps] => drop(self.data.insert(name.into(), Script::parse(steps)?)),
            ["family", name, mode @ ("cluster" | "standalone"), ref options @ ..] => {
                let options = options.iter().flat_map(|all| all.split(' ')).map(Into::into);
                let (name, cluster) = (name.into(), mode == "cluster");
                let options = options.collect();
                self.families.push(Family { name, cluster, options, cases: Vec::new() });
            }
            ["exclude", commands, reason] if !reason.is_empty() => {
                self.excluded.extend(commands.split(", ").map(Into::into));
            }
            ["except", limits, reason] if !reason.is_empty() => {
                let limits = limits.split(' ').map(Limit::parse).collect::<Result<_, _>>()?;
                let case = self.families.last_mut().and_then(|family| family.cases.last_mut());
                case.ok_or("an exception follows its case")?.exception =
                    Some((limits, reason.into()));
            }
            [data, growth, steps] if self.data.contains_key(data) => {
                let family = self.families.last_mut().ok_or("a case belongs to a family")?;
                family.cases.push(Case::parse(data, growth, steps)?);
            }
            _ => return Err("expected data, family, exclude, except or a case".into()),
        }
        Ok(())
    }

    /// Those of the commands that no case measures and no exclusion names.
    pub fn uncovered<'a>(&self, commands: &'a [String]) -> Vec<&'a String> {
        let is_covered = |command: &&String| {
            let is_or_contains = |name: &String| {
                name == *command
                    || name.split(' ').next() == Some(command.as_str())
                    || name
                        .strip_suffix('*')
                        .is_some_and(|container| command.starts_with(container))
            };
            let mut cases = self.families.iter().flat_map(|family| &family.cases);
            self.excluded.iter().any(is_or_contains)
                || cases.any(|case| case.measured.runs(command))
        };
        commands.iter().filter(|command| !is_covered(command)).collect()
    }
}

impl Case {
    fn parse(data: &str, growth: &str, steps: &str) -> Result<Self, Failure> {
        let exponent = match growth {
            "1" => 0,
            "N" => 1,
            "N2" => 2,
            _ => return Err("the growth is 1, N or N2".into()),
        };
        let parts: Vec<&str> = steps.split("=>").map(str::trim).collect();
        let (before, measured, after) = match *parts {
            [measured] => ("", measured, ""),
            [before, measured] => (before, measured, ""),
            [before, measured, after] => (before, measured, after),
            _ => return Err("a case has at most three parts".into()),
        };
        Ok(Self {
            name: if data == "-" { measured.into() } else { format!("{measured} ({data})") },
            data: data.into(),
            exponent,
            before: Script::parse(before)?,
            measured: Script::parse(measured)?,
            after: Script::parse(after)?,
            exception: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A test of the node generates docs/reference/commands.md from its command table.
    #[test]
    fn every_command_has_a_case_or_an_exclusion() {
        let page = include_str!("../../../../docs/reference/commands.md");
        let (mut commands, mut containers) = (Vec::new(), Vec::new());
        for row in page.split("## Unsupported").next().unwrap().lines() {
            let Some(row) = row.strip_prefix("| `") else { continue };
            let tokens: Vec<&str> = row.split('`').next().unwrap().split(' ').collect();
            if tokens.len() == 1 {
                containers.push(tokens[0]);
            }
            commands.push(tokens);
        }
        let name = |tokens: &Vec<&str>| {
            let len = if containers.contains(&tokens[0]) { tokens.len().min(2) } else { 1 };
            tokens[..len].join(" ")
        };
        let commands: Vec<String> = commands.iter().map(name).collect();
        assert!(commands.len() > 400, "only {} commands were read", commands.len());
        assert_eq!(Table::parse(CASES).unwrap().uncovered(&commands), [""; 0]);
    }

    #[test]
    fn only_a_measured_step_or_an_exclusion_covers_a_command() {
        let text = "family | f | cluster\n- | 1 | SET k v => ACL LIST\nexclude | DEBUG SLEEP | why";
        let commands = ["SET", "ACL", "ACL LIST", "ACL USERS", "DEBUG", "DEBUG SLEEP", "DEBUG LOG"];
        let commands = commands.map(String::from);
        assert_eq!(
            Table::parse(text).unwrap().uncovered(&commands),
            ["SET", "ACL USERS", "DEBUG LOG"]
        );
    }

    #[test]
    fn an_exclusion_or_an_exception_needs_a_reason() {
        for line in ["exclude | GET |", "except | cpu |", "except | speed | why"] {
            let error = Table::parse(&format!("family | f | cluster\n- | 1 | PING\n{line}"));
            assert!(error.unwrap_err().to_string().starts_with("cases.txt:3:"), "{line}");
        }
    }
}
