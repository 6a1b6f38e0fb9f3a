//! Runs each coordinator on a thread, but only while the simulation waits for it. So coordinators
//! interleave at every message, and a seed repeats exactly.

use std::sync::mpsc::{Receiver, Sender, channel};

use holdfast_types::Error;
use holdfast_wire::id::NodeId;
use holdfast_wire::slot::SlotSet;

use crate::cluster::{Cluster, Request, Response};

/// What a coordinator waits for.
pub(super) enum Want {
    Exchange(Vec<(NodeId, Request)>),
    Pause(u64),
    Done(Result<Vec<u8>, Error>),
}

/// What a coordinator knows until it waits again.
pub(super) struct View {
    pub(super) nodes: Vec<(NodeId, SlotSet)>,
    pub(super) now_ms: i64,
}

pub(super) struct Coordinator {
    wants: Receiver<Want>,
    resumes: Sender<(Vec<Response>, View)>,
}

impl Coordinator {
    /// It begins at the first [`Coordinator::resume`].
    pub(super) fn new(
        (own_id, began_ms): (NodeId, i64),
        work: impl FnOnce(&mut dyn Cluster) -> Result<Vec<u8>, Error> + Send + 'static,
    ) -> Self {
        let ((wants, wanted), (resumes, resumed)) = (channel(), channel());
        std::thread::spawn(move || {
            let Ok((_, view)) = resumed.recv() else { return };
            let mut proxy = Proxy { own_id, began_ms, view, wants, resumed };
            let reply = work(&mut proxy);
            proxy.wants.send(Want::Done(reply)).unwrap();
        });
        Self { wants: wanted, resumes }
    }

    pub(super) fn resume(&self, responses: Vec<Response>, view: View) -> Want {
        self.resumes.send((responses, view)).unwrap();
        self.wants.recv().unwrap()
    }
}

struct Proxy {
    own_id: NodeId,
    began_ms: i64,
    view: View,
    wants: Sender<Want>,
    resumed: Receiver<(Vec<Response>, View)>,
}

impl Proxy {
    fn wait(&mut self, want: Want) -> Vec<Response> {
        self.wants.send(want).unwrap();
        // The simulation has ended early. This ends the thread without a message.
        let Ok((responses, view)) = self.resumed.recv() else {
            std::panic::resume_unwind(Box::new(()))
        };
        self.view = view;
        responses
    }
}

impl Cluster for Proxy {
    fn own_id(&self) -> NodeId {
        self.own_id
    }

    fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
        self.view.nodes.clone()
    }

    fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
        self.wait(Want::Exchange(requests))
    }

    fn pause(&mut self, ms: u64) -> bool {
        self.wait(Want::Pause(ms));
        true
    }

    fn elapsed_ms(&self) -> f64 {
        (self.view.now_ms - self.began_ms) as f64
    }

    fn now_ms(&self) -> i64 {
        self.view.now_ms
    }
}
