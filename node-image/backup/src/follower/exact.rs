//! Applies a request of a Holdfast stream, which has the same result on every node.

use holdfast_wire::slot::{SLOTS, Slot, SlotSet, key_slot};

use super::{Destination, Request};
use crate::error::{Reason, Result};
use crate::scratch::{is_filler, is_one_of, shown};

/// See [`super::Source::apply`].
pub(crate) fn apply(
    request: &Request<'_>,
    target: &mut impl Destination,
) -> Result<Option<SlotSet>> {
    let Request { slots, db, args, keys, .. } = *request;
    let is = |name| is_one_of(args, &[name]);
    let is_sub = |name| is_one_of(args.get(1..).unwrap_or_default(), &[name]);
    if let Some([first, others @ ..]) = keys.map(|keys| keys.all.as_slice()) {
        let slot = key_slot(first);
        let is_whole = target.identity().is_standalone && slots.len() == SLOTS;
        if !is_whole && others.iter().any(|key| key_slot(key) != slot) {
            let used: SlotSet = others.iter().map(|key| key_slot(key)).chain([slot]).collect();
            return Ok(Some(used.intersection(slots)).filter(|own| !own.is_empty()));
        }
        if slots.contains(slot) {
            target.write(db, first, args)?;
        }
        return Ok(None);
    }
    match args {
        _ if is_filler(args) => {}
        _ if is("flushall") => target.flush_slots(slots, None)?,
        _ if is("flushdb") => target.flush_slots(slots, Some(db))?,
        _ if is("swapdb") && slots.len() < SLOTS => return Ok(Some(slots.clone())),
        _ if is("function") => target.write_function(slots, args)?,
        _ if is("swapdb") => target.write_to(slots, 0, args)?,
        // The owner of slot 0 sees every change, so the definitions are followed with that slot.
        _ if is("holdfast") && is_sub("search-define") => {
            if slots.contains(Slot(0)) {
                target.write_to(&SlotSet::full(), 0, args)?;
            }
        }
        _ => {
            return Reason::UnsupportedData.fail(format!(
                "the source has run {}, which this cluster does not know; update its node image to \
                 that of the source",
                shown(args)
            ));
        }
    }
    Ok(None)
}
