//! The client of a backup agent's control port (`holdfast_wire::backup_agent`).

use std::io;
use std::time::Duration;

use holdfast_wire::backup_agent::{Instructions, State};
use ring::hmac;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

use crate::resources::CONTROL_PORT;

/// Short, because the cluster's reconcile waits for it.
const TIMEOUT: Duration = Duration::from_millis(500);
const REPLY_BYTES_MAX: u64 = 16 << 20;

/// Reads the agent's state, after it has taken the instructions if there are any.
pub(crate) async fn exchange(
    ip: &str,
    password: &str,
    instructions: Option<&Instructions>,
) -> io::Result<State> {
    let exchange = async {
        let (input, mut output) = TcpStream::connect((ip, CONTROL_PORT)).await?.into_split();
        let mut lines = BufReader::new(input.take(REPLY_BYTES_MAX)).lines();
        let (nonce, json) =
            (lines.next_line().await?.unwrap_or_default(), serde_json::to_string(&instructions)?);
        let key = hmac::Key::new(hmac::HMAC_SHA256, password.as_bytes());
        let signature = hmac::sign(&key, format!("{nonce}{json}").as_bytes());
        let digits: Vec<String> =
            signature.as_ref().iter().map(|byte| format!("{byte:02x}")).collect();
        output.write_all(format!("{} {json}\n", digits.concat()).as_bytes()).await?;
        Ok(serde_json::from_str(&lines.next_line().await?.unwrap_or_default())?)
    };
    tokio::time::timeout(TIMEOUT, exchange).await?
}
