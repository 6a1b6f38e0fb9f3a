//! `holdfast-node check-aof | check-rdb [--fix] FILE`: checks the files of a stopped node.
//!
//! It reads them as startup does, and reports the same errors. `--fix` makes a backup, then keeps
//! the data before the damage and discards the rest. `--before=OFFSET` treats an AOF as damaged at
//! that offset, for a command that fails during startup.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use holdfast_search::Catalog;
use holdfast_store::aof::Manifest;
use holdfast_store::limits::{HashSeed, Limits};
use holdfast_store::rdb::{AUX_SKIPPED, Item, Reader, Writer, WriterOptions};

use crate::base::clock::unix_ms;
use crate::base::durable;
use crate::disk::TRUNCATED_MARK;
use crate::disk::load::{LoadError, LoadOptions, Loaded, Loader};

const USAGE: &str = "Usage: holdfast-node check-aof [--fix] MANIFEST|FILE\n       \
                     holdfast-node check-aof --fix --before=OFFSET FILE\n       \
                     holdfast-node check-rdb [--fix] FILE";

/// Why a check cannot be carried out.
#[derive(Debug, thiserror::Error)]
enum CheckError {
    #[error("{USAGE}")]
    Usage,
    #[error("failed to access {}: {error}", path.display())]
    Io { path: PathBuf, error: io::Error },
    #[error("{}: {error}", path.display())]
    Manifest { path: PathBuf, error: holdfast_store::aof::ManifestError },
    #[error(transparent)]
    Unreadable(#[from] LoadError),
}

/// The command-line options.
#[derive(Debug, Clone, Copy, Default)]
struct Options {
    fixes: bool,
    before: Option<u64>,
}

impl Options {
    fn parse(options: &[&String]) -> Option<Self> {
        let mut requested = Self::default();
        for option in options {
            match option.strip_prefix("--before=") {
                Some(offset) => requested.before = Some(offset.parse().ok()?),
                None if *option == "--fix" => requested.fixes = true,
                None => return None,
            }
        }
        (requested.fixes || requested.before.is_none()).then_some(requested)
    }
}

/// Values are only validated, so any hash seed will do.
fn limits() -> Limits {
    Limits::new(HashSeed([0; 16]))
}

fn at(path: &Path) -> impl Fn(io::Error) -> CheckError {
    let path = path.to_owned();
    move |error| CheckError::Io { path: path.clone(), error }
}

/// Runs a check when the first argument names one.
pub(crate) fn run(args: &[String]) -> Option<ExitCode> {
    let (kind, rest) = args.split_first()?;
    let check = match kind.as_str() {
        "check-aof" => check_aof,
        "check-rdb" => check_rdb,
        _ => return None,
    };
    let (options, files): (Vec<&String>, Vec<&String>) =
        rest.iter().partition(|arg| arg.starts_with("--"));
    let result = match (Options::parse(&options), &files[..]) {
        (Some(requested), [file]) => check(Path::new(file), requested),
        _ => Err(CheckError::Usage),
    };
    let (text, code) = match result {
        Ok((text, is_fine)) => (text, if is_fine { ExitCode::SUCCESS } else { ExitCode::FAILURE }),
        Err(error) => (error.to_string(), ExitCode::FAILURE),
    };
    // Nothing can be done when standard output is closed.
    let _ = writeln!(io::stdout(), "{text}");
    Some(code)
}

/// Copies a file beside itself, durably.
fn back_up(path: &Path) -> Result<PathBuf, CheckError> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let backup = path.with_file_name(format!("{name}.backup-{}", unix_ms()));
    let copy = || {
        let mut target = OpenOptions::new().write(true).create_new(true).open(&backup)?;
        io::copy(&mut File::open(path)?, &mut target)?;
        target.sync_all()?;
        durable::sync_directory_of(&backup)
    };
    copy().map_err(at(&backup))?;
    Ok(backup)
}

fn cut(path: &Path, offset: u64) -> Result<(), CheckError> {
    let mark = path.with_file_name(TRUNCATED_MARK);
    durable::replace(&mark, b"").map_err(at(&mark))?;
    let file = OpenOptions::new().write(true).open(path).map_err(at(path))?;
    file.set_len(offset).and_then(|()| file.sync_all()).map_err(at(path))
}

fn check_aof(path: &Path, requested: Options) -> Result<(String, bool), CheckError> {
    let mut files = vec![path.to_owned()];
    let mut backup = None;
    let is_manifest = path.extension().is_some_and(|extension| extension == "manifest");
    if let Some(offset) = requested.before {
        let length = path.metadata().map_err(at(path))?.len();
        if is_manifest || offset >= length {
            return Err(CheckError::Usage);
        }
        // Truncate as a crash would. The partial batch or command is removed below.
        backup = Some(back_up(path)?);
        cut(path, offset)?;
    } else if is_manifest {
        let text = std::fs::read_to_string(path).map_err(at(path))?;
        let manifest = Manifest::parse(&text)
            .map_err(|error| CheckError::Manifest { path: path.to_owned(), error })?;
        let named = manifest.base.iter().chain(&manifest.increments);
        files = named.map(|file| path.with_file_name(&file.name)).collect();
    }
    let options = LoadOptions { cut_torn_tail: false, limits: limits() };
    let mut loader = Loader::of(files.into(), options);
    let (mut commands, mut keys) = (0_u64, 0_u64);
    let (file, offset, problem) = loop {
        match loader.load_next() {
            Ok(Some(Loaded::Command(_))) => commands += 1,
            Ok(Some(Loaded::Entry { .. })) => keys += 1,
            Ok(Some(_)) => {}
            Ok(None) => {
                let mut text = format!("The AOF is valid: {keys} keys, {commands} commands.");
                if let Some(backup) = backup {
                    text.push_str(&format!(" Backup of the original: {}", backup.display()));
                }
                return Ok((text, true));
            }
            Err(LoadError::Truncated { path, offset }) => {
                break (path, offset, "it ends inside a batch or a command".to_owned());
            }
            Err(LoadError::Damaged { path, offset, problem }) => break (path, offset, problem),
            Err(other) => return Err(other.into()),
        }
    };
    let length = file.metadata().map_err(at(&file))?.len();
    let mut text = format!(
        "{} is valid up to offset {offset}, where {problem}. {} bytes follow.",
        file.display(),
        length - offset
    );
    if !requested.fixes {
        text.push_str(
            "\nRun with --fix to discard them and keep a backup. A replica may still have that \
             data.",
        );
        return Ok((text, false));
    }
    let backup = backup.map_or_else(|| back_up(&file), Ok)?;
    cut(&file, offset)?;
    text.push_str(&format!(
        "\nThe file was truncated. Backup of the original: {}",
        backup.display()
    ));
    Ok((text, true))
}

/// Reads a snapshot and writes what can be read into another one. Adds a line to `notices` for what
/// a node would skip.
fn salvage(
    path: &Path,
    writer: &mut Writer,
    sink: &mut dyn Write,
    notices: &mut String,
) -> io::Result<(u64, String)> {
    const READ_BYTES: usize = 256 << 10;
    let mut file = File::open(path)?;
    let (mut reader, mut chunk) = (Reader::new(limits()), vec![0; READ_BYTES]);
    let (mut keys, mut selected) = (0, None);
    loop {
        let item = match reader.next_item() {
            Ok(Some(item)) => item,
            Ok(None) => {
                let count = file.read(&mut chunk)?;
                reader.feed(chunk.get(..count).unwrap_or_default());
                match reader.finish() {
                    Err(error) if count == 0 => return Ok((keys, error.to_string())),
                    _ => continue,
                }
            }
            Err(error) => return Ok((keys, error.to_string())),
        };
        match item {
            Item::Entry { db, key, value, expires_at_ms, usage } => {
                if selected.replace(db) != Some(db) {
                    writer.select_db(db, 0, 0);
                }
                writer.used(usage);
                let mut rest = writer.begin(&key, expires_at_ms, &value);
                while writer.go_on(&mut rest) {
                    sink.write_all(&writer.take())?;
                }
                keys += 1;
            }
            Item::Library(source) => writer.library(&source),
            Item::End => return Ok((keys, String::new())),
            Item::Aux { key, value } if key == AUX_SKIPPED => {
                notices.push_str(&format!("\nNote: {}.", String::from_utf8_lossy(&value)));
            }
            Item::Aux { key, value } => {
                for notice in Catalog::aux_notices(&key, &value) {
                    notices.push_str(&format!("\nNote: {notice}."));
                }
                let catalog = Catalog::from_aux(&key, &value).and_then(Result::ok);
                catalog
                    .iter()
                    .filter_map(Catalog::to_aux)
                    .for_each(|(key, it)| writer.aux(key, &it));
            }
            Item::Sizes { .. } | Item::Empty { .. } => {}
        }
    }
}

fn check_rdb(path: &Path, requested: Options) -> Result<(String, bool), CheckError> {
    if requested.before.is_some() {
        return Err(CheckError::Usage);
    }
    let (mut writer, mut notices) = (Writer::new(WriterOptions::default()), String::new());
    let (keys, problem) =
        salvage(path, &mut writer, &mut io::sink(), &mut notices).map_err(at(path))?;
    if problem.is_empty() {
        return Ok((format!("The RDB file is valid: {keys} keys.{notices}"), true));
    }
    let mut text = format!(
        "{}: {problem}. {keys} keys before that point are readable.{notices}",
        path.display()
    );
    if !requested.fixes {
        text.push_str("\nRun with --fix to rewrite the file with those keys and keep a backup.");
        return Ok((text, false));
    }
    let backup = back_up(path)?;
    let temporary = durable::temporary_beside(path);
    let options = options_like(path).map_err(at(path))?;
    let write = || {
        let mut sink = File::create(&temporary)?;
        let mut writer = Writer::new(options);
        salvage(path, &mut writer, &mut sink, &mut String::new())?;
        writer.finish();
        sink.write_all(&writer.take())?;
        sink.sync_all()?;
        durable::publish(&temporary, path)
    };
    write().map_err(at(&temporary))?;
    text.push_str(&format!(
        "\nThe file was rewritten with those keys. Backup of the original: {}",
        backup.display()
    ));
    Ok((text, true))
}

/// The options for a format that can hold everything in this snapshot.
fn options_like(path: &Path) -> io::Result<WriterOptions> {
    let mut header = [0; 9];
    File::open(path)?.read_exact(&mut header)?;
    Ok(WriterOptions::for_header(&header))
}
