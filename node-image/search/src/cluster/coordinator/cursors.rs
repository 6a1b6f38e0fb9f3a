//! Reads a cursor, on this node or on the one that holds it.

use holdfast_types::Error;
use holdfast_wire::slot::SlotSet;

use super::{Coordinator, UNSERVED_MS_MAX};
use crate::catalog::{Catalog, Key, Kind};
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
        let request = Request {
            digest: 0,
            news: Catalog::default(),
            is_own_change: false,
            slots: SlotSet::new(),
            wait_ms: if self.timeout_ms == 0 { UNSERVED_MS_MAX } else { self.left_ms() },
            ask: Ask::Cursor { command: self.call.command.clone(), id, count, deletes },
        };
        let (own, nodes) = (self.cluster.own_id(), self.cluster.nodes());
        let mut answer = self.answer_for_cursor(&request).0;
        for (node, _) in nodes.into_iter().filter(|(node, _)| *node != own && may_hold(*node, id)) {
            if !matches!(answer, Answer::Reply(_)) {
                let response = self.cluster.exchange(vec![(node, request.clone())]).pop();
                answer = response.map_or(answer, |response| response.0);
            }
        }
        match answer {
            Answer::Reply(reply) => Ok(reply),
            Answer::Failed(error) => Err(error),
            _ => Err(Error::new(
                "ERR The node that holds the cursor did not answer; run the query again",
            )),
        }
    }

    pub(super) fn answer_for_cursor(&mut self, request: &Request) -> Response {
        let (cursors, now_ms) = (self.call.cursors.clone(), self.cluster.now_ms());
        request.answer_with(&cursors, now_ms, |name, command| self.next_batch(name, command))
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
