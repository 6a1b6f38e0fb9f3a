//! The subcommands of SENTINEL.

use holdfast_wire::resp::ReplyBuf;

use super::report::{Fields, Report};
use super::session::{Context, Handled, wrong_arity};

/// The subcommands that take the primary's name.
const BY_NAME: &str = "get-master-addr-by-name get-primary-addr-by-name master primary replicas \
                       slaves sentinels ckquorum failover";
const WITHOUT_ARGUMENTS: &str = "masters primaries myid help";
/// Those that configure a Sentinel or belong to its election.
const REFUSED: &str = "monitor set remove reset config flushconfig simulate-failure debug \
                       is-master-down-by-addr is-primary-down-by-addr";

const HELP: [&str; 10] = [
    "SENTINEL <subcommand> [<name>]. Subcommands are:",
    "GET-MASTER-ADDR-BY-NAME <name>, GET-PRIMARY-ADDR-BY-NAME <name>: The primary's address.",
    "MASTER <name>, PRIMARY <name>: The state of the primary.",
    "MASTERS, PRIMARIES: The same as a list.",
    "REPLICAS <name>, SLAVES <name>: The replicas, at the ports that serve reads.",
    "SENTINELS <name>: The other data nodes, at their Sentinel ports.",
    "CKQUORUM <name>: Whether this node reaches a majority of the voters.",
    "FAILOVER <name>: Start a switchover, which loses no write.",
    "MYID: This node's ID.",
    "HELP: Print this help.",
];

pub(super) fn run(
    report: &Report<'_>,
    credentials: (&[u8], &[u8]),
    subcommand: &str,
    args: &[&[u8]],
    out: &mut ReplyBuf,
) -> Handled {
    let context = &report.context;
    let is_in = |list: &str| list.split(' ').any(|name| name == subcommand);
    let is_ours = matches!(args, [name] if *name == context.master_name().as_bytes());
    match (subcommand, args) {
        ("masters" | "primaries", []) => write_all(&Vec::from_iter(report.primary_fields()), out),
        ("myid", []) => out.bulk_str(&context.view.my_id.to_string()),
        ("help", []) => {
            out.array(HELP.len());
            HELP.iter().for_each(|line| out.simple(line));
        }
        ("get-master-addr-by-name" | "get-primary-addr-by-name", [_]) if !is_ours => {
            out.null_array();
        }
        (_, [_]) if is_in(BY_NAME) && !is_ours => {
            return Err("ERR No such master with that name".into());
        }
        ("get-master-addr-by-name" | "get-primary-addr-by-name", [_]) => {
            // Clients take this address without the flags, so a stale node must not give one. After
            // an error they ask again, whereas after a null Jedis keeps its former address. A
            // primary that is merely down is named, as by Sentinel: ioredis gives up for good if
            // `+switch-master` arrives while it still searches for an address.
            let is_current = context.now < context.view.current_until;
            let address = report.primary_address().filter(|_| is_current);
            let (host, port) = address.ok_or_else(unknown_primary)?;
            out.array(2);
            out.bulk_str(&host);
            out.bulk_integer(port.into());
        }
        ("master" | "primary", [_]) => {
            write(&report.primary_fields().ok_or_else(unknown_primary)?, out);
        }
        ("replicas" | "slaves", [_]) => write_all(&report.replicas(), out),
        ("sentinels", [_]) => write_all(&report.sentinels(), out),
        ("ckquorum", [_]) => check_quorum(context, out)?,
        ("failover", [_]) => fail_over(context, credentials).map(|()| out.ok())?,
        _ if is_in(BY_NAME) || is_in(WITHOUT_ARGUMENTS) => {
            return Err(wrong_arity(&format!("sentinel|{subcommand}")));
        }
        _ if is_in(REFUSED) => {
            return Err(format!(
                "ERR SENTINEL {} is not supported: the nodes monitor only their own cluster. \
                 Change spec.sentinel or spec.failover of the RedisCluster instead.",
                subcommand.to_ascii_uppercase()
            ));
        }
        _ => return Err(format!("ERR unknown subcommand '{subcommand}'. Try SENTINEL HELP.")),
    }
    Ok(())
}

fn unknown_primary() -> String {
    "IDONTKNOW This node cannot confirm a primary at the moment. Ask another Sentinel or retry."
        .into()
}

fn check_quorum(context: &Context<'_>, out: &mut ReplyBuf) -> Handled {
    let usable = context.view.members.iter().filter(|it| context.now < it.up_until).count();
    if context.now >= context.view.majority_until {
        return Err(format!(
            "NOQUORUM {usable} usable Sentinels. This node does not reach a majority of the voters"
        ));
    }
    let verdict = "Quorum and failover authorization can be reached";
    out.simple(&format!("OK {usable} usable Sentinels. {verdict}"));
    Ok(())
}

fn fail_over(context: &Context<'_>, (user, password): (&[u8], &[u8])) -> Handled {
    let refusal = match (context.login)(user, password) {
        None => "NOAUTH Authentication required.",
        Some(false) => "NOPERM SENTINEL FAILOVER needs a user who may run 'cluster|failover'",
        Some(true) if context.view.is_switching => "INPROG Failover already in progress",
        Some(true) if (context.switch_over)() => return Ok(()),
        Some(true) => {
            "NOGOODSLAVE No suitable replica to promote: a switchover needs a reachable primary \
             and a replica that is in sync. Ask the primary's Sentinel, or try again."
        }
    };
    Err(refusal.into())
}

fn write_all(instances: &[Fields], out: &mut ReplyBuf) {
    out.array(instances.len());
    instances.iter().for_each(|fields| write(fields, out));
}

fn write(fields: &Fields, out: &mut ReplyBuf) {
    out.map(fields.len());
    for (name, value) in fields {
        out.bulk_str(name);
        out.bulk_str(value);
    }
}
