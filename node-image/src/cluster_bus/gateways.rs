//! Authenticates the gateways that connect to the bus port, and passes their links on.

use holdfast_wire::gateway::{Frame, Hello};

use super::event_loop::Bus;
use crate::config::Name;
use crate::messages::gateway::NewLink;
use crate::net::buffered::Stream;

impl Bus {
    pub(super) fn admit_gateways(&mut self) {
        for (stream, hello) in self.links.take_gateways() {
            match self.refusal(&hello) {
                Some(why) => refuse(stream, why),
                None => {
                    let Stream { socket, inbox: input, peer_ip, .. } = stream;
                    let (gateway_id, address) = (hello.gateway_id, peer_ip.to_string());
                    self.shared.bus.gateways.put(NewLink { socket, gateway_id, address, input });
                    self.to_core.wake();
                }
            }
        }
    }

    fn refusal(&mut self, hello: &Hello) -> Option<&'static str> {
        let config = self.shared.config.load();
        if config.yes(Name::HoldfastArbiter) {
            Some("the node is an arbiter and has no data; name data nodes in --nodes")
        } else if config.text(Name::ControlPasswordFile).is_empty() {
            Some("the node has no control-password-file; give it the same one as the gateway")
        } else if !self.controls.accepts_gateway(&hello.secret) {
            Some(
                "the node has another control password; give the gateway and the nodes the same \
                 control-password-file",
            )
        } else {
            None
        }
    }
}

fn refuse(mut stream: Stream, why: &str) {
    tracing::debug!("Refused the gateway at {}: {why}.", stream.peer_ip);
    let mut frame = Vec::new();
    Frame::Refused(why.to_owned()).encode(&mut frame);
    // One short frame into an empty socket buffer; if it does not fit, it is not worth waiting for.
    let _ = stream.queue(&frame).and_then(|()| stream.flush());
    stream.socket.say_goodbye();
}
