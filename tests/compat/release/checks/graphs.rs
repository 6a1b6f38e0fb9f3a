//! A saved vector graph is loaded rather than built again, and finds its vectors.

use std::path::Path;

use holdfast_testkit::{TIMEOUT, eventually, field};
use rustix::process::Signal;

use crate::fixtures::Surface;
use crate::node::{Client, free_address, start};
use crate::stored::check_directory;

/// A graph of fewer than 1,000 vectors is not saved.
const VECTORS: usize = 1100;

/// Any four digits are a vector.
const CREATE: &str = "FT.CREATE vectors SCHEMA v VECTOR HNSW 8 TYPE UINT8 DIM 4 \
                      DISTANCE_METRIC L2 M 8";

/// With these, a shutdown saves the keys and the graph.
const SNAPSHOTS: [&str; 2] = ["--save", "3600 1"];

/// Waits until the graph is complete, and asserts that each vector is its own nearest neighbor.
fn describe(client: &mut Client) -> Surface {
    let indexed = client.text("FT.SEARCH vectors * LIMIT 0 0");
    eventually("the graph is complete", || {
        field(&client.text("INFO everything"), "search_vector_backlog") == "0"
    });
    for number in 0..VECTORS {
        let query = "FT.SEARCH vectors \"*=>[KNN 1 @v $q EF_RUNTIME 50]\" NOCONTENT DIALECT 2";
        let found = client.text(&format!("{query} PARAMS 2 q {number:04}"));
        assert_eq!(found, format!("[1, vector:{number}]"));
    }
    [format!("keys {}", client.text("DBSIZE")), format!("indexed {indexed}")].into()
}

#[test]
fn a_saved_graph_is_loaded_with_all_its_vectors() {
    let make = |folder: &Path| {
        let (mut node, mut client) = start(folder, free_address(), &SNAPSHOTS);
        client.call(CREATE);
        for number in 0..VECTORS {
            client.call(&format!("HSET vector:{number} v {number:04}"));
        }
        let lines = describe(&mut client);
        node.process.send_signal(Signal::TERM).unwrap();
        assert!(node.process.wait_for(TIMEOUT).unwrap().success());
        lines
    };
    check_directory("graphs", make, |folder| {
        let (node, mut client) = start(folder, free_address(), &SNAPSHOTS);
        let lines = describe(&mut client);
        // A graph that is built again gives the same answers, so only the log shows the difference.
        let restored = format!("Restored the links of {VECTORS} vectors");
        eventually(&restored, || node.process.log().contains(&restored));
        lines
    });
}
