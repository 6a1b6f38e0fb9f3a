//! Reads a cursor, on this node or on the one that holds it.

use holdfast_types::Error;

use super::{Coordinator, UNSERVED_MS_MAX};
use crate::catalog::{Key, Kind};
use crate::cluster::call::may_hold;
use crate::cluster::message::{Answer, Ask, Request, Response};
use crate::codec::MALFORMED;
use crate::command::{Action, Command, Joined};
use crate::cursor::{Cursor, REPORTS_DELIVERY};

impl Coordinator<'_> {
    /// A read moves the cursor on, so it is sent only once. The holder gives the next page only
    /// after the report that this one has arrived, so a lost message cannot make a client skip it.
    pub(super) fn use_cursor(
        &mut self,
        id: u64,
        count: Option<usize>,
        deletes: bool,
    ) -> Result<Vec<u8>, Error> {
        let mut command = self.call.command.clone();
        command.args.push(REPORTS_DELIVERY.to_vec());
        let ask = |deletes| Ask::Cursor { command: command.clone(), id, count, deletes };
        let wait_ms = if self.timeout_ms == 0 { UNSERVED_MS_MAX } else { self.left_ms() };
        let request = Request::for_node(ask(deletes), wait_ms);
        let (own, nodes) = (self.cluster.own_id(), self.cluster.nodes());
        let (mut answer, mut holder) = (self.answer_for_cursor(&request).0, own);
        for (node, _) in nodes.into_iter().filter(|(node, _)| *node != own && may_hold(*node, id)) {
            // Another node with the same tag must not replace the holder's error.
            let is_found = match &answer {
                Answer::Failed(error) => !error.0.starts_with("SEARCH_CURSOR_NOT_FOUND"),
                other => matches!(other, Answer::Reply(_)),
            };
            if !is_found {
                let response = self.cluster.exchange(vec![(node, request.clone())]).pop();
                (answer, holder) = (response.map_or(answer, |response| response.0), node);
                if matches!(answer, Answer::Unavailable(_)) {
                    // Its rows are of no use without the page that was lost.
                    self.cluster.exchange(vec![(node, Request::for_node(ask(true), 0))]);
                }
            }
        }
        if matches!(answer, Answer::Reply(_)) && !deletes && self.cluster.has_client() {
            let report = Request::for_node(Ask::Delivered { id }, wait_ms);
            if holder == own {
                self.answer_for_cursor(&report);
            } else {
                self.cluster.exchange(vec![(holder, report)]);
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
    use crate::catalog::Catalog;
    use crate::cluster::{Call, Cluster, Limits, SharedCursors, serve_cursor};
    use crate::command::arguments::Reader;
    use crate::cursor::Paging;
    use crate::rows::{Row, Rows, Value};

    const HOLDER: NodeId = NodeId([0; _]);
    const ID: u64 = 1 << 20;

    /// The way to the node that holds a cursor. It breaks after so many requests or answers.
    struct Link {
        holder: SharedCursors,
        messages_left: usize,
    }

    fn call(cursors: &SharedCursors) -> Call {
        let limits = Limits { default_dialect: 1, results_max: 1, timeout_ms: 0, bytes_max: 1 };
        let client = (0, Protocol::Resp2, Box::new(|_: &[u8], _| true) as _);
        Call::new(
            client,
            &[b"FT.CURSOR", b"READ", b"i"],
            limits,
            (Catalog::default(), cursors.clone()),
            1,
        )
    }

    impl Link {
        /// The cursor has given the first of its rows, which number from 0.
        fn new(messages_left: usize) -> Self {
            let (index, holder) = (Key::new(0, Kind::INDEX, b"i"), SharedCursors::default());
            let options = &["COUNT", "1"].map(str::as_bytes);
            let paging =
                Paging::read(&mut Reader::new("", options), (&index, b"i"), Protocol::Resp2);
            let row = |n| Row {
                fields: vec![("n".into(), Value::Number(f64::from(n)))],
                ..Row::default()
            };
            let rows = Rows { total: 9, rows: (0..9).map(row).collect() };
            let cursor = Cursor { paging: paging.unwrap(), rows, second: None, rest: None };
            call(&holder).open(cursor, HOLDER, 0).unwrap();
            Self { holder, messages_left }
        }

        fn carries(&mut self) -> bool {
            self.messages_left.checked_sub(1).inspect(|left| self.messages_left = *left).is_some()
        }

        fn read(&mut self) -> Result<usize, Error> {
            let page = Coordinator::new(&mut call(&SharedCursors::default()), self)
                .use_cursor(ID, None, false)?;
            Ok(str::from_utf8(&page).unwrap().lines().nth_back(1).unwrap().parse().unwrap())
        }
    }

    impl Cluster for Link {
        fn own_id(&self) -> NodeId {
            NodeId([1; _])
        }

        fn nodes(&self) -> Vec<(NodeId, SlotSet)> {
            vec![(HOLDER, SlotSet::full())]
        }

        fn exchange(&mut self, requests: Vec<(NodeId, Request)>) -> Vec<Response> {
            let request = Request::decode(&requests[0].1.encode()).unwrap();
            let response =
                self.carries().then(|| serve_cursor(&request, &mut call(&self.holder), self));
            vec![response.filter(|_| self.carries()).unwrap_or(Response::unavailable("no answer"))]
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
    fn no_page_is_skipped_wherever_the_link_breaks() {
        for messages in 0..=8 {
            let mut link = Link::new(messages);
            let mut replies = vec![link.read(), link.read()];
            link.messages_left = usize::MAX;
            replies.extend([link.read(), link.read()]);
            let (pages, errors): (Vec<_>, Vec<_>) = replies.into_iter().partition(Result::is_ok);
            assert!(pages.iter().flatten().copied().eq(1..=pages.len()), "{messages}: {pages:?}");
            assert!(messages < 8 || errors.is_empty(), "{errors:?}");
            assert!(
                errors.into_iter().all(|it| it.unwrap_err().0.ends_with("run the query again"))
            );
        }
    }
}
