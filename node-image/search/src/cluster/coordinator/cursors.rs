//! Reads a cursor, on this node or on the one that holds it.

use holdfast_types::Error;

use super::{Coordinator, UNSERVED_MS_MAX};
use crate::catalog::{Key, Kind};
use crate::cluster::call::may_hold;
use crate::cluster::message::{Answer, Ask, Request, Response};
use crate::codec::MALFORMED;
use crate::command::{Action, Command, Joined};
use crate::cursor::Cursor;

impl Coordinator<'_> {
    /// A read moves the cursor on, so it is sent only once.
    pub(super) fn use_cursor(
        &mut self,
        id: u64,
        count: Option<usize>,
        deletes: bool,
    ) -> Result<Vec<u8>, Error> {
        let command = self.call.command.clone();
        let ask = |deletes| Ask::Cursor { command: command.clone(), id, count, deletes };
        let wait_ms = if self.timeout_ms == 0 { UNSERVED_MS_MAX } else { self.left_ms() };
        let request = Request::for_node(ask(deletes), wait_ms);
        let (own, nodes) = (self.cluster.own_id(), self.cluster.nodes());
        let mut answer = self.answer_for_cursor(&request).0;
        for (node, _) in nodes.into_iter().filter(|(node, _)| *node != own && may_hold(*node, id)) {
            // Another node with the same tag must not replace the holder's error.
            let is_found = match &answer {
                Answer::Failed(error) => !error.0.starts_with("SEARCH_CURSOR_NOT_FOUND"),
                other => matches!(other, Answer::Reply(_)),
            };
            if !is_found {
                let response = self.cluster.exchange(vec![(node, request.clone())]).pop();
                answer = response.map_or(answer, |response| response.0);
                if matches!(answer, Answer::Unavailable(_)) {
                    // Another read would skip the page that was lost.
                    self.cluster.exchange(vec![(node, Request::for_node(ask(true), 0))]);
                }
            }
        }
        match answer {
            Answer::Reply(reply) => Ok(reply),
            Answer::Failed(error) => Err(error),
            Answer::Unavailable(why) if why.starts_with("OOM") => Err(Error::new(
                "ERR This node had no memory for the cursor's page; run the query again with a \
                 lower COUNT",
            )),
            _ => Err(Error::new(
                "ERR The node that holds the cursor did not answer; run the query again",
            )),
        }
    }

    pub(super) fn answer_for_cursor(&mut self, request: &Request) -> Response {
        let (cursors, now_ms) = (self.call.cursors.clone(), self.cluster.now_ms());
        request.answer_for_cursor(&cursors, now_ms, |name, command| self.next_batch(name, command))
    }

    /// The client's permissions were checked for the index that `name` stands for now.
    fn next_batch(&mut self, name: &[u8], command: Command) -> Result<Cursor, Error> {
        let entry = |kind| self.call.catalog.get(&Key::new(command.db, kind, name));
        let aliased = entry(Kind::ALIAS).filter(|_| entry(Kind::INDEX).is_none());
        let index = aliased.and_then(|it| it.first()).map_or(name, |it| it.as_ref());
        if command.args.get(1).is_none_or(|own| own != index) {
            return Err(Error::new(
                "ERR The alias now names another index; read the cursor by its own index's name",
            ));
        }
        self.check_time()?;
        self.call.command = command;
        self.repeat(|this| match this.call.plan()? {
            Action::Read(read) => match this.read(read)? {
                Joined::Cursor(batch) => Ok(batch),
                Joined::Reply(_) => Err(MALFORMED.into()),
            },
            _ => Err(MALFORMED.into()),
        })
    }
}

#[cfg(test)]
mod tests {
    use holdfast_wire::id::NodeId;
    use holdfast_wire::resp::Protocol;
    use holdfast_wire::slot::SlotSet;

    use super::*;
    use crate::cluster::{Call, Cluster, Limits};

    /// Another node, whose answers are lost.
    struct Silent(Vec<Ask>);

    impl Cluster for Silent {
        fn own_id(&self) -> NodeId {
            NodeId([1; _])
        }

        fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
            vec![(NodeId([0; _]), SlotSet::full())]
        }

        fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
            self.0.extend(requests.into_iter().map(|(_, request)| request.ask));
            vec![Response::unavailable("no answer")]
        }

        fn pause(&mut self, _: u64) -> bool {
            true
        }

        fn elapsed_ms(&self) -> f64 {
            0.0
        }

        fn now_ms(&self) -> i64 {
            0
        }
    }

    #[test]
    fn a_cursor_whose_page_is_lost_is_deleted() {
        let limits = Limits { default_dialect: 1, results_max: 1, timeout_ms: 0, bytes_max: 1 };
        let client = (0, Protocol::Resp2, Box::new(|_: &[u8], _| true) as _);
        let (mut call, mut cluster) =
            (Call::new(client, &[], limits, Default::default(), 1), Silent(Vec::new()));
        let reply = Coordinator::new(&mut call, &mut cluster).use_cursor(1 << 20, None, false);
        assert!(reply.unwrap_err().0.ends_with("run the query again"));
        assert!(matches!(
            cluster.0[..],
            [Ask::Cursor { deletes: false, .. }, Ask::Cursor { deletes: true, .. }]
        ));
    }
}
