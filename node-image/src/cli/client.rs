//! `holdfast-node cli [COMMAND ...]`: an interactive prompt, or one command, for this pod's node.
//!
//! The image contains only this binary, so it is its own client. It reads ports, password and
//! certificates from the node's configuration, follows cluster redirects, and prints replies like
//! `redis-cli`. `kubectl holdfast cli` runs it.

use std::collections::HashMap;
use std::io::{self, BufRead, IsTerminal, Read, Write};
use std::net::{SocketAddr, TcpStream, ToSocketAddrs};
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use holdfast_wire::resp::request::{ProtocolError, encode, split_words};
use holdfast_wire::resp::{Client, Value};
use holdfast_wire::shard_commands::reaches_one_shard;
use rustls::{ClientConfig, ClientConnection, StreamOwned};

use crate::base::reply_text;
use crate::config::{Config, Name, TABLE, file};
use crate::net::listen::read_port;
use crate::net::tls::{Tls, TlsError, is_wanted, server_name};

const USAGE: &str =
    "Usage: holdfast-node cli [--read-port] [--json] [--config FILE] [COMMAND [ARG ...]]";

/// Where the operator puts the configuration.
const CONFIG_FILE: &str = "/etc/holdfast/holdfast.conf";

/// Set in a pod whose arguments override the configured password file. Empty for no password.
const PASSWORD_FILE_VARIABLE: &str = "HOLDFAST_PASSWORD_FILE";

/// The connect timeout. Replies have no timeout.
const TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum reply size. This program runs in the node's container, and shares its memory limit.
const REPLY_BYTES_MAX: usize = 8 << 20;

/// Redirections that are followed for one command.
const REDIRECTIONS_MAX: usize = 16;

/// Why there is no reply.
#[derive(Debug, thiserror::Error)]
enum CliError {
    #[error("{USAGE}")]
    Usage,
    #[error("{0} does not exist; pass the node's configuration file with --config")]
    NoConfig(String),
    #[error("{0}")]
    Config(#[from] file::ConfigError),
    #[error("{0}")]
    Tls(#[from] TlsError),
    #[error("failed to connect to {0}: {1}")]
    Connect(String, io::Error),
    #[error("lost the connection to {0}: {1}")]
    Broken(String, io::Error),
    #[error("{0} sent an invalid reply: {1}")]
    Protocol(String, ProtocolError),
    #[error("failed to authenticate to {0}: {1}")]
    Refused(String, String),
    #[error(
        "the reply from {0} is larger than 8 MiB, and this client shares the node's memory limit; \
         request less at a time (for example with SCAN), or use a client outside the pod"
    )]
    TooLarge(String),
    #[error("failed to read the commands: {0}")]
    Input(io::Error),
    #[error("gave up after {REDIRECTIONS_MAX} redirections")]
    Astray,
    #[error(
        "this command would reach only one shard, so it was not sent; run kubectl holdfast cli \
         NAME --all-shards -- COMMAND, or use --pod POD instead of --all-shards"
    )]
    OneShard,
}

/// Runs the client when the first argument asks for it.
pub(crate) fn run(args: &[String]) -> Option<ExitCode> {
    let (kind, rest) = args.split_first()?;
    if kind != "cli" {
        return None;
    }
    Some(match talk(rest) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            // Nothing can be done when standard error is closed, either.
            let _ = writeln!(io::stderr(), "{error}");
            ExitCode::FAILURE
        }
    })
}

/// True when no command was answered with an error.
fn talk(args: &[String]) -> Result<bool, CliError> {
    let by_read_port = args.first().is_some_and(|option| option == "--read-port");
    let args = args.get(usize::from(by_read_port)..).unwrap_or_default();
    let as_json = args.first().is_some_and(|option| option == "--json");
    let (path, argv) = match args.get(usize::from(as_json)..).unwrap_or_default() {
        [option, path, argv @ ..] if option == "--config" => (path.as_str(), argv),
        [option, ..] if option.starts_with("--") => return Err(CliError::Usage),
        argv => (CONFIG_FILE, argv),
    };
    if !Path::new(path).exists() {
        return Err(CliError::NoConfig(path.to_owned()));
    }
    let mut args = vec![path.to_owned()];
    if let Ok(file) = std::env::var(PASSWORD_FILE_VARIABLE) {
        args.extend(["--requirepass-file", &file, "--masterauth-file", &file].map(str::to_owned));
    }
    let config = super::read_config(&args)?;
    let mut nodes = Nodes::new(config, by_read_port)?;
    if argv.is_empty() {
        return prompt(&mut nodes, as_json);
    }
    let argv: Vec<Vec<u8>> = argv.iter().map(|arg| arg.clone().into_bytes()).collect();
    say(&mut nodes, &argv, as_json)
}

/// Reads commands until the end of the input. Any error fails the exit code in a script, but not at
/// a terminal, where the user has seen it.
fn prompt(nodes: &mut Nodes, as_json: bool) -> Result<bool, CliError> {
    let (is_typed, mut is_fine) = (io::stdin().is_terminal(), true);
    let mut line = Vec::new();
    loop {
        if is_typed {
            let _ = write!(io::stdout(), "{}> ", nodes.at).and_then(|()| io::stdout().flush());
        }
        line.clear();
        if io::stdin().lock().read_until(b'\n', &mut line).map_err(CliError::Input)? == 0 {
            return Ok(is_fine || is_typed);
        }
        let args = match split_words(line.trim_ascii()) {
            Some(args) if args.is_empty() => continue,
            Some(args) => args,
            None => {
                let _ = writeln!(io::stdout(), "Invalid argument(s)");
                is_fine = false;
                continue;
            }
        };
        if is(&args, &["quit", "exit"]) {
            return Ok(is_fine || is_typed);
        }
        match check_reach(nodes, &args).and_then(|()| say(nodes, &args, as_json)) {
            Ok(went_well) => is_fine &= went_well,
            // The next command reconnects to the node or its replacement.
            Err(error) if is_typed => {
                let _ = writeln!(io::stdout(), "{error}");
            }
            Err(error) => return Err(error),
        }
    }
}

/// At the prompt, redirects make the shards look like one server, and change the node in use.
fn check_reach(nodes: &mut Nodes, args: &[Vec<u8>]) -> Result<(), CliError> {
    if !reaches_one_shard(args) {
        return Ok(());
    }
    let info = reply_text::raw(&nodes.ask_one(&[b"CLUSTER".to_vec(), b"INFO".to_vec()])?);
    let info = String::from_utf8_lossy(&info);
    let size = info.lines().find_map(|line| line.strip_prefix("cluster_size:")?.parse().ok());
    if size > Some(1_u16) { Err(CliError::OneShard) } else { Ok(()) }
}

fn is(args: &[Vec<u8>], names: &[&str]) -> bool {
    let first = args.first().map_or_default(Vec::as_slice);
    names.iter().any(|name| first.eq_ignore_ascii_case(name.as_bytes()))
}

/// Sends one command and prints what comes back.
fn say(nodes: &mut Nodes, args: &[Vec<u8>], as_json: bool) -> Result<bool, CliError> {
    let reply = nodes.ask(args)?;
    let printed = print(&reply, as_json);
    // After these commands the node pushes messages until this program is stopped.
    if is(args, &["monitor", "subscribe", "psubscribe", "ssubscribe"])
        && !matches!(reply, Value::Error(_))
    {
        let mut is_read = printed.is_ok();
        while is_read {
            is_read = print(&nodes.listen()?, as_json).is_ok();
        }
    }
    Ok(!matches!(reply, Value::Error(_)))
}

/// Prints a reply. Fails if the reader of a pipe has closed it.
fn print(reply: &Value, as_json: bool) -> io::Result<()> {
    let mut out = io::stdout().lock();
    let text = match (as_json, out.is_terminal()) {
        (true, _) => format!("{}\n", reply_text::json(reply)).into_bytes(),
        (false, true) => reply_text::for_people(reply),
        (false, false) => reply_text::raw(reply),
    };
    out.write_all(&text).and_then(|()| out.flush())
}

trait Transport: Read + Write {}
impl<T: Read + Write> Transport for T {}

struct Connection(Client<Box<dyn Transport>>);

impl Connection {
    fn reply(&mut self, at: &str) -> Result<Value, CliError> {
        let broken = |error| CliError::Broken(at.to_owned(), error);
        loop {
            let next = self.0.buffered_reply();
            if let Some(value) = next.map_err(|error| CliError::Protocol(at.to_owned(), error))? {
                return Ok(value);
            }
            if self.0.unread().len() > REPLY_BYTES_MAX {
                return Err(CliError::TooLarge(at.to_owned()));
            }
            if self.0.fill().map_err(broken)? == 0 {
                return Err(broken(io::ErrorKind::UnexpectedEof.into()));
            }
        }
    }

    fn ask(&mut self, at: &str, args: &[Vec<u8>]) -> Result<Value, CliError> {
        self.0.send(&encode(args)).map_err(|error| CliError::Broken(at.to_owned(), error))?;
        self.reply(at)
    }
}

/// Connections to the nodes that were asked, by `host:port`.
struct Nodes {
    /// The node that was asked last.
    at: String,
    own: String,
    open: HashMap<String, Connection>,
    password: String,
    /// For this pod's node, whose certificate need not be valid for the loopback address.
    tls_here: Option<Arc<ClientConfig>>,
    tls_elsewhere: Option<Arc<ClientConfig>>,
}

impl Nodes {
    fn new(mut config: Config, by_read_port: bool) -> Result<Self, CliError> {
        let client = |config: &Config| {
            let tls = Tls::default();
            tls.apply(config)?;
            Ok::<_, TlsError>(tls.contexts().map(|contexts| Arc::clone(&contexts.client)))
        };
        let (plain, secured) = (config.int(Name::Port), config.int(Name::TlsPort));
        let is_secured = is_wanted(&config) && plain == 0;
        let (mut tls_here, mut tls_elsewhere) = (None, None);
        if is_secured {
            tls_elsewhere = client(&config)?;
            let names = TABLE.iter().find(|directive| directive.name == "tls-peer-name-check");
            if let Some(directive) = names {
                config
                    .replace(directive, "no")
                    .map_err(|why| CliError::Refused("tls-peer-name-check".to_owned(), why))?;
            }
            tls_here = client(&config)?;
        }
        let port = match read_port(&config, is_secured) {
            port @ 1.. if by_read_port => port.into(),
            _ if is_secured => secured,
            _ => plain,
        };
        let own = format!("127.0.0.1:{port}");
        let password = config.text(Name::Requirepass).to_owned();
        let open = HashMap::new();
        Ok(Self { at: own.clone(), own, open, password, tls_here, tls_elsewhere })
    }

    /// Sends a command, following redirects.
    fn ask(&mut self, args: &[Vec<u8>]) -> Result<Value, CliError> {
        for _ in 0..REDIRECTIONS_MAX {
            let reply = self.ask_one(args)?;
            let Value::Error(text) = &reply else { return Ok(reply) };
            let text = String::from_utf8_lossy(text).into_owned();
            let [kind @ ("MOVED" | "ASK"), _, address] = text.split(' ').collect::<Vec<_>>()[..]
            else {
                return Ok(reply);
            };
            // An empty host means the host that sent the redirect.
            let address = match (address.strip_prefix(':'), self.at.rsplit_once(':')) {
                (Some(port), Some((host, _))) => format!("{host}:{port}"),
                _ => address.to_owned(),
            };
            if io::stdout().is_terminal() {
                println!("-> Redirected to {address}");
            }
            self.at = address;
            if kind == "ASK" {
                self.ask_one(&[b"ASKING".to_vec()])?;
            }
        }
        Err(CliError::Astray)
    }

    fn ask_one(&mut self, args: &[Vec<u8>]) -> Result<Value, CliError> {
        let at = self.at.clone();
        if !self.open.contains_key(&at) {
            let connection = self.connect(&at);
            // If that node is unreachable, fall back to this pod's node.
            let connection = connection.inspect_err(|_| self.at.clone_from(&self.own))?;
            self.open.insert(at.clone(), connection);
        }
        let Some(connection) = self.open.get_mut(&at) else { return Err(CliError::Astray) };
        let reply = connection.ask(&at, args);
        if reply.is_err() {
            self.open.remove(&at);
            self.at.clone_from(&self.own);
        }
        reply
    }

    /// Waits for the next pushed message.
    fn listen(&mut self) -> Result<Value, CliError> {
        let connection = self.open.get_mut(&self.at).ok_or(CliError::Astray)?;
        connection.reply(&self.at)
    }

    fn connect(&self, at: &str) -> Result<Connection, CliError> {
        let failed = |error| CliError::Connect(at.to_owned(), error);
        // An IPv6 address comes without brackets, so the last colon is the port's.
        let (host, port) = at.rsplit_once(':').unwrap_or((at, ""));
        let port: u16 = port.parse().map_err(|error| failed(io::Error::other(error)))?;
        let mut addresses = (host, port).to_socket_addrs().map_err(failed)?;
        let address: SocketAddr =
            addresses.next().ok_or_else(|| failed(io::ErrorKind::NotFound.into()))?;
        let socket = TcpStream::connect_timeout(&address, TIMEOUT).map_err(failed)?;
        socket.set_nodelay(true).map_err(failed)?;
        let tls = if at == self.own { &self.tls_here } else { &self.tls_elsewhere };
        let transport: Box<dyn Transport> = match tls {
            None => Box::new(socket),
            Some(config) => {
                let name = server_name(host, address.ip());
                let session = ClientConnection::new(Arc::clone(config), name);
                let session = session.map_err(|error| failed(io::Error::other(error)))?;
                Box::new(StreamOwned::new(session, socket))
            }
        };
        let mut connection = Connection(Client::new(transport, 256 * 1024));
        if !self.password.is_empty() {
            let args = [b"AUTH".to_vec(), self.password.clone().into_bytes()];
            if let Value::Error(text) = connection.ask(at, &args)? {
                let why = String::from_utf8_lossy(&text).into_owned();
                return Err(CliError::Refused(at.to_owned(), why));
            }
        }
        Ok(connection)
    }
}
