//! Writes a backup or a point in time as RDB files for Valkey or Redis.
//!
//! The data is read twice. The first pass finds what the server cannot load, and the oldest format
//! that holds the rest, which the first bytes of a file must name.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::{Args, ValueEnum};
use holdfast_node::engine::scripting::functions::library_name;
use holdfast_search::{Catalog, Definitions};
use holdfast_store::listpack::{self, Element};
use holdfast_store::rdb::{Writer, WriterOptions};
use holdfast_store::stream::Stream;
use holdfast_store::value::Value;
use holdfast_wire::slot::{SLOTS, key_slot};

use crate::error::{Error, Reason, Result};
use crate::scratch::Scratch;
use crate::target::Sink;

#[derive(Args)]
pub(crate) struct ExportArgs {
    /// The server that will load the files.
    #[arg(long = "for")]
    server: Server,
    /// A new directory for the files. Without it, the data is only checked.
    #[arg(long)]
    out: Option<PathBuf>,
    /// The number of files. Each has an equal range of slots, and is named after it.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=500))]
    shards: u16,
    /// The types for which the server has a module, as TYPE names them.
    #[arg(long, value_delimiter = ',')]
    module_types: Vec<String>,
    /// Go on without what is listed as unsupported.
    #[arg(long)]
    skip_unsupported: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Server {
    Valkey,
    Redis,
}

impl ExportArgs {
    /// `read` must pass on the same data each time.
    pub(crate) fn run(&self, read: impl Fn(&mut dyn Sink) -> Result<u64>) -> Result {
        let redis_dialect = self.server == Server::Redis;
        let mut survey = Survey {
            export: self,
            options: WriterOptions { redis_dialect, ..WriterOptions::default() },
            functions: Scratch::new(0)?,
            definitions: Vec::new(),
            keys_by_db: BTreeMap::new(),
            is_complete: true,
        };
        read(&mut survey)?;
        let (catalog, _) =
            Definitions::combine(&survey.definitions, &Catalog::default(), usize::MAX);
        if catalog.has_definitions() {
            survey.report("search indexes or dictionaries: create them again on the new server");
        }
        if !survey.is_complete && !self.skip_unsupported {
            return Reason::UnsupportedData.fail(
                "nothing was written; convert the unsupported data and take another backup, or \
                 leave it behind with --skip-unsupported",
            );
        }
        println!("format: {}", Writer::new(survey.options).take().escape_ascii());
        survey.keys_by_db.iter().for_each(|(db, keys)| println!("database {db}: {keys} keys"));
        let Some(out) = &self.out else { return Ok(()) };
        // The files are not encrypted.
        DirBuilder::new().mode(0o700).create(out).map_err(failed(out))?;
        let files = (0..self.shards.into()).map(|index| RdbFile::create(out, index, &survey));
        let mut output = Output { export: self, files: files.collect::<Result<_>>()? };
        read(&mut output)?;
        output.files.into_iter().try_for_each(RdbFile::finish)
    }

    /// Why the server cannot load a key.
    fn obstacle(&self, db: usize, value: &Value) -> Option<&'static str> {
        match value {
            _ if self.server == Server::Redis && self.shards > 1 && db != 0 => {
                Some("Redis Cluster has only database 0")
            }
            Value::Stream(stream) if is_misread(stream) => {
                Some("an element has a length that Valkey 9.1 and Redis 8.8 misread")
            }
            _ if needs_rdb_14(value) => (self.server == Server::Valkey)
                .then_some("only Redis has arrays, and state from XADD IDMP, XCFGSET or XNACK"),
            Value::Object(_) if !self.module_types.iter().any(|it| it == value.type_name()) => {
                Some("if the server has a module for this type, name it in --module-types")
            }
            _ => None,
        }
    }
}

fn needs_rdb_14(value: &Value) -> bool {
    matches!(value, Value::Stream(stream) if stream.is_extended()) || value.type_name() == "array"
}

/// These are the lengths of `listpack::is_disputed` without a header. Deleted entries count too.
fn is_misread(stream: &Stream) -> bool {
    let is_disputed = |bytes: &[u8]| matches!(bytes.len(), 16_378 | 2_097_146 | 268_435_450);
    stream.log.nodes().map(|(_, node)| node.listpack()).any(|node| {
        let mut elements = listpack::read(&node).into_iter().flatten();
        elements.any(|element| matches!(element, Ok(Element::Bytes(bytes)) if is_disputed(bytes)))
    })
}

fn failed(path: &Path) -> impl Fn(std::io::Error) -> Error {
    move |error| {
        let remedy = "set --out to a new directory with room for the data";
        Reason::InvalidSettings.error(format!("{}: {error}; {remedy}", path.display()))
    }
}

/// The first pass.
struct Survey<'a> {
    export: &'a ExportArgs,
    options: WriterOptions,
    functions: Scratch,
    definitions: Vec<Definitions>,
    keys_by_db: BTreeMap<usize, u64>,
    is_complete: bool,
}

impl Survey<'_> {
    fn report(&mut self, what: &str) {
        self.is_complete = false;
        println!("unsupported: {what}");
    }
}

impl Sink for Survey<'_> {
    fn put(&mut self, db: usize, key: &[u8], value: &Value, _: Option<i64>) -> Result {
        if let Some(why) = self.export.obstacle(db, value) {
            let (kind, key) = (value.type_name(), key.escape_ascii());
            self.report(&format!("{kind} \"{key}\" in database {db}: {why}"));
            return Ok(());
        }
        self.options.timed_fields |= matches!(value, Value::Hash(hash) if hash.expiring() > 0);
        self.options.extended_streams |= needs_rdb_14(value);
        *self.keys_by_db.entry(db).or_default() += 1;
        Ok(())
    }

    fn library(&mut self, source: &[u8]) -> Result {
        if self.functions.libraries().iter().any(|known| **known == *source) {
            return Ok(());
        }
        let name = library_name(source).unwrap_or_default();
        if let Err(error) = self.functions.apply(&[b"FUNCTION", b"LOAD", source]) {
            self.report(&format!("one shard's library {name}: {error}"));
        } else if self.options.redis_dialect && source.windows(7).any(|text| text == b"server.") {
            println!("warning: library {name} may use the table `server`, which Redis lacks");
        }
        Ok(())
    }

    fn definitions(&mut self, definitions: Definitions) -> Result {
        self.definitions.push(definitions);
        Ok(())
    }
}

/// The second pass.
struct Output<'a> {
    export: &'a ExportArgs,
    files: Vec<RdbFile>,
}

impl Sink for Output<'_> {
    fn put(&mut self, db: usize, key: &[u8], value: &Value, expiry_ms: Option<i64>) -> Result {
        if self.export.obstacle(db, value).is_some() {
            return Ok(());
        }
        let index = usize::from(key_slot(key).0) * self.files.len() / usize::from(SLOTS);
        let RdbFile { path, file, writer, selected_db } = &mut self.files[index];
        if selected_db.replace(db) != Some(db) {
            writer.select_db(db as u32, 0, 0);
        }
        let mut rest = writer.begin(key, expiry_ms.map(|at_ms| at_ms as u64), value);
        while writer.go_on(&mut rest) {
            file.write_all(&writer.take()).map_err(failed(path))?;
        }
        Ok(())
    }

    fn library(&mut self, _: &[u8]) -> Result {
        Ok(())
    }

    fn definitions(&mut self, _: Definitions) -> Result {
        Ok(())
    }
}

/// Its name ends with `.rdb` only once it is complete.
struct RdbFile {
    path: PathBuf,
    file: File,
    writer: Writer,
    selected_db: Option<usize>,
}

impl RdbFile {
    fn create(out: &Path, index: usize, survey: &Survey<'_>) -> Result<Self> {
        let start = |at: usize| (at * usize::from(SLOTS)).div_ceil(survey.export.shards.into());
        let path = out.join(format!("{}-{}.partial", start(index), start(index + 1) - 1));
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&path);
        let file = file.map_err(failed(&path))?;
        let mut writer = Writer::new(survey.options);
        survey.functions.libraries().iter().for_each(|source| writer.library(source));
        Ok(Self { path, file, writer, selected_db: None })
    }

    fn finish(mut self) -> Result {
        self.writer.finish();
        let complete = self.path.with_extension("rdb");
        let written = self.file.write_all(&self.writer.take()).and_then(|()| self.file.sync_all());
        written.and_then(|()| std::fs::rename(&self.path, &complete)).map_err(failed(&complete))?;
        println!("wrote {}", complete.display());
        Ok(())
    }
}
