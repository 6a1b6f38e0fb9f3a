//! A connection to a node that holds no buffer while it is idle.
//!
//! The operator keeps one to every pod, and nearly all are idle. The `redis` crate's connections
//! take 21 kB each, which would be more than half of the operator's memory. Its encoder and parser
//! are still used.

use std::io;
use std::sync::{Arc, OnceLock};

use redis::{Cmd, RedisResult, Value};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpStream, ToSocketAddrs};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::DEADLINE;

/// Boxed, because an idle channel has room for 32.
type Exchange = Box<(Vec<u8>, oneshot::Sender<RedisResult<Value>>)>;

/// Clones share the socket, which is closed with the last of them.
#[derive(Clone)]
pub(crate) struct Connection {
    exchanges: mpsc::UnboundedSender<Exchange>,
    /// Of the process at the other end, once it was asked. A connection ends with its process.
    pub(super) boot_id: Arc<OnceLock<String>>,
}

impl Connection {
    /// Connects, and sends AUTH with `login` as its arguments. `when_over` is called when the
    /// connection ends, even if it was idle.
    pub(crate) async fn open(
        address: impl ToSocketAddrs,
        login: &[&str],
        when_over: impl FnOnce() + Send + 'static,
    ) -> RedisResult<Self> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let (sender, exchanges) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            serve(stream, exchanges).await;
            when_over();
        });
        let connection = Self { exchanges: sender, boot_id: Arc::default() };
        connection.ask(redis::cmd("AUTH").arg(login)).await?;
        Ok(connection)
    }

    /// Sends one command and returns its reply. An error reply becomes an `Err`.
    pub(crate) async fn ask(&self, cmd: &Cmd) -> RedisResult<Value> {
        let (answer, reply) = oneshot::channel();
        // If the send fails, `answer` is dropped, which `reply` reports below.
        let _ = self.exchanges.send(Box::new((cmd.get_packed_command(), answer)));
        let reply = reply.await.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        reply?.extract_error()
    }
}

async fn serve(mut stream: TcpStream, mut exchanges: mpsc::UnboundedReceiver<Exchange>) {
    let mut unasked = [0];
    loop {
        let next = tokio::select! {
            next = exchanges.recv() => next,
            // A node sends nothing unsolicited, so this is the end of the connection.
            _ = stream.peek(&mut unasked) => None,
        };
        let Some((request, answer)) = next.map(|boxed| *boxed) else { return };
        // Never send a command late, after its caller has given up.
        if answer.is_closed() {
            continue;
        }
        // Longer than the caller's deadline, so that a timeout is not seen as a broken connection.
        let reply = Box::pin(timeout(2 * DEADLINE, exchange(&mut stream, &request))).await;
        let reply = reply.unwrap_or_else(|late| Err(io::Error::from(late).into()));
        let is_broken = reply.is_err();
        if answer.send(reply).is_err() || is_broken {
            return;
        }
    }
}

/// Sends one request and reads its reply, however long that takes.
#[expect(clippy::default_trait_access, reason = "the decoder's type is of a crate below `redis`")]
pub(crate) async fn exchange(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    request: &[u8],
) -> RedisResult<Value> {
    stream.write_all(request).await?;
    stream.flush().await?;
    redis::parse_redis_value_async(&mut Default::default(), stream).await
}
