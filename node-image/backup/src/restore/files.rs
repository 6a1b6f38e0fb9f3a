//! Reads the RDB files of an import.

use holdfast_wire::slot::SlotSet;

use super::{Filter, Rdb};
use crate::error::Result;
use crate::format::OBJECT_BYTES_MAX;
use crate::meter::Meter;
use crate::store::{Bucket, in_parallel};
use crate::target::Sink;

/// Returns the number of keys.
pub(crate) fn read_files(
    bucket: &Bucket,
    paths: &[String],
    sink: &mut dyn Sink,
    meter: &Meter,
    now_ms: i64,
) -> Result<u64> {
    let sizes: Vec<u64> = paths.iter().map(|path| bucket.size(path)).collect::<Result<_>>()?;
    meter.start(sizes.iter().sum(), "reading the RDB files".to_owned());
    let mut filter = Filter { sink, slots: SlotSet::full(), now_ms, keys: 0 };
    for (path, size) in paths.iter().zip(sizes) {
        let mut rdb = Rdb::new(path.clone());
        let read =
            |start: u64| bucket.range(path, start..size.min(start + OBJECT_BYTES_MAX as u64));
        in_parallel((0..size).step_by(OBJECT_BYTES_MAX), read, |bytes| {
            let bytes = bytes?;
            meter.add(bytes.len() as u64, bytes.len() as u64);
            rdb.feed(&bytes, |item| filter.item(item)).map(|()| true)
        })?;
        rdb.finish()?;
    }
    Ok(filter.keys)
}
