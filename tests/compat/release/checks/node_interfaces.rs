//! A running node's commands, INFO and state fields, HTTP routes and metrics, and a gateway's.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use holdfast_testkit::{eventually, text, until};
use holdfast_wire::resp::value::Value;
use holdfast_wire::standby::StandbyState;
use holdfast_wire::state::{BootState, CertificateState, MigrationState};
use serde_json::json;
use tempfile::TempDir;

use crate::fixtures::{Surface, assert_each, assert_kept, metrics, write};
use crate::node::{Client, free_address, http_get, items, spawn, start};

/// Reads COMMAND's reply. The last part of an entry lists its subcommands.
fn arities(commands: &Value, into: &mut BTreeMap<String, i64>) {
    for command in items(commands).iter().map(items) {
        into.insert(text(&command[0]), command[1].as_integer().unwrap());
        arities(&command[9], into);
    }
}

#[test]
fn commands_take_the_arguments_that_they_did() {
    let folder = TempDir::new().unwrap();
    let (_node, mut client) = start(folder.path(), free_address(), &[]);
    let mut today = BTreeMap::new();
    arities(&client.call("COMMAND"), &mut today);
    let lines = today.iter().map(|(name, arity)| format!("{name} {arity}")).collect();
    assert_each("commands.txt", &lines, |line| {
        let (name, old) = line.split_once(' ').unwrap();
        let old: i64 = old.parse().unwrap();
        // A negative arity is a minimum.
        today.get(name).is_some_and(|&new| new == old || (new < 0 && -new <= old.abs()))
    });
}

fn json_paths(value: &serde_json::Value, path: &str, into: &mut Surface) {
    into.insert(path.to_owned());
    for (name, field) in value.as_object().into_iter().flatten() {
        json_paths(field, &format!("{path}.{name}"), into);
    }
    for item in value.as_array().into_iter().flatten() {
        json_paths(item, &format!("{path}[]"), into);
    }
}

fn field_names(client: &mut Client, into: &mut Surface) {
    for command in ["INFO", "CLUSTER INFO"] {
        let reply = client.text(command);
        let names = reply.lines().filter_map(|line| Some(line.split_once(':')?.0));
        // The count for one kind of error or message is listed only after the first of that kind.
        let is_count = |name: &str| {
            name.starts_with("errorstat_")
                || name.strip_prefix("cluster_stats_messages_").is_some_and(|n| n.contains('_'))
        };
        into.extend(names.filter(|name| !is_count(name)).map(|name| format!("{command} {name}")));
    }
    let line = client.text("CLIENT INFO");
    let names = line.split(' ').filter_map(|pair| Some(pair.split_once('=')?.0));
    into.extend(names.map(|name| format!("CLIENT INFO {name}")));
}

/// Sends what the operator sends to the control port, and lists the fields of the state.
fn state_fields(control: SocketAddr, into: &mut Surface) {
    let mut client = Client::connect(control).unwrap();
    client.call("AUTH holdfast secret");
    client.call("HOLDFAST FENCE 1");
    client.call("HOLDFAST EXTERNAL -");
    // These two would change the cluster.
    client.repeat_until("HOLDFAST DEAD", "wrong number of arguments");
    client.repeat_until("HOLDFAST ADOPT", "wrong number of arguments");
    let mut state: serde_json::Value = client.text("HOLDFAST STATE").parse().unwrap();
    // These nodes have no certificate, move no slots and follow no source.
    state["standby"] = json!(StandbyState::default());
    state["certificate"] = json!(CertificateState::default());
    state["migrations"] = json!([MigrationState::default()]);
    json_paths(&state, "HOLDFAST STATE ", into);
    let boot = [BootState::Loading, BootState::Ready, BootState::Lame, BootState::Leaving];
    into.insert(format!("HOLDFAST STATE .boot is one of {}", json!(boot)));
    into.insert(format!("HOLDFAST STATE .role is {}", state["role"]));
}

#[test]
fn fields_routes_and_metrics_of_a_primary_and_a_replica_are_kept() {
    let mut nodes = [(); 2].map(|()| {
        let folder = TempDir::new().unwrap();
        let [address, bus, admin, control] = [(); 4].map(|()| free_address());
        let password = folder.path().join("password");
        write(&password, "secret");
        let args = format!(
            "--cluster-enabled yes --appendonly yes --repl-diskless-sync-delay 0 \
             --cluster-port {} --admin-port {} --control-port {} --control-password-file",
            bus.port(),
            admin.port(),
            control.port()
        );
        let args: Vec<&str> = args.split(' ').chain(password.to_str()).collect();
        let (process, client) = start(folder.path(), address, &args);
        let meet = format!("CLUSTER MEET 127.0.0.1 {} {}", address.port(), bus.port());
        (client, (admin, control, bus), meet, (process, folder))
    });
    let [(primary, ..), (replica, _, meet, _)] = &mut nodes;
    primary.call("CLUSTER ADDSLOTSRANGE 0 16383");
    primary.call(meet);
    replica.follow(primary);
    primary.repeat_until("SET a 1", "OK");
    primary.call("FT.CREATE index SCHEMA a TEXT");
    primary.repeat_until("WAIT 1 100", "1");

    let (mut fields, mut http) = (Surface::new(), Surface::new());
    for (client, (admin, control, _), ..) in &mut nodes {
        for route in ["/metrics", "/livez", "/readyz", "/startupz"] {
            eventually(route, || http_get(*admin, route).0 == "200");
        }
        http.extend(metrics(&http_get(*admin, "/metrics").1));
        field_names(client, &mut fields);
        state_fields(*control, &mut fields);
    }
    assert_kept("node-fields.txt", &fields);
    assert_kept("node-metrics.txt", &http);
    let (_, (.., bus), _, (_, folder)) = &nodes[0];
    assert_kept("gateway-metrics.txt", &gateway_metrics(*bus, &folder.path().join("password")));
}

/// Starts a gateway in front of a node, and lists its metrics after a request.
fn gateway_metrics(bus: SocketAddr, password: &Path) -> Surface {
    let (address, admin) = (free_address(), free_address());
    let args = format!(
        "node gateway --nodes {bus} --bind 127.0.0.1 --port {} --admin-port {} \
         --control-password-file",
        address.port(),
        admin.port()
    );
    let _gateway = spawn(&args.split(' ').chain(password.to_str()).collect::<Vec<_>>());
    until("the gateway listens", || Client::connect(address)).repeat_until("GET a", "1");
    for route in ["/metrics", "/livez", "/readyz", "/startupz"] {
        eventually(route, || http_get(admin, route).0 == "200");
    }
    metrics(&http_get(admin, "/metrics").1)
}
