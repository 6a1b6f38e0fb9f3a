//! The order in which queued output leaves.

use super::*;

/// A socket that takes a few bytes at a time.
struct Narrow {
    taken: Vec<u8>,
    room: usize,
}

impl Write for Narrow {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.room == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let count = bytes.len().min(self.room);
        self.room -= count;
        self.taken.extend_from_slice(bytes.get(..count).unwrap());
        Ok(count)
    }
    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn wide() -> Narrow {
    Narrow { taken: Vec::new(), room: usize::MAX }
}

/// A snapshot batch can end with an empty chunk. If a replica has read everything before it,
/// writing that chunk would make its connection look broken.
#[test]
fn an_empty_buffer_is_not_written() {
    let (mut output, mut socket) = (Output::default(), wide());
    output.push_shared(Arc::default(), 0);
    output.push_owned(Vec::new(), 0);
    assert!(output.is_empty());
    assert_eq!(output.write_to(&mut socket, 0).unwrap(), 0);
}

#[test]
fn a_reply_waits_for_its_offset_and_those_behind_it_wait_too() {
    let mut output = Output::default();
    output.push(b"a", 0);
    output.push(b"b", 10);
    output.push(b"c", 0);
    let mut socket = wide();
    output.write_to(&mut socket, 9).unwrap();
    assert_eq!(socket.taken, b"a");
    output.write_to(&mut socket, 10).unwrap();
    assert_eq!(socket.taken, b"abc");
    assert!(output.is_empty());
}

#[test]
fn a_promised_reply_keeps_its_position() {
    let mut output = Output::default();
    output.push(b"a", 0);
    output.promise(AnswerToken(7));
    output.push(b"c", 0);
    let mut socket = wide();
    output.write_to(&mut socket, u64::MAX).unwrap();
    assert_eq!(socket.taken, b"a");
    assert!(!output.keep_promise(AnswerToken(8), b"x".to_vec(), 0));
    assert!(output.keep_promise(AnswerToken(7), b"b".to_vec(), 0));
    output.write_to(&mut socket, u64::MAX).unwrap();
    assert_eq!(socket.taken, b"abc");
}

#[test]
fn room_that_was_needed_once_is_given_back_and_what_is_needed_again_is_kept() {
    let mut output = Output::default();
    let mut socket = wide();
    let mut turn = |output: &mut Output, bytes: usize| {
        let mut open = output.take_open(0, OPEN_BYTES);
        open.resize(bytes, b'x');
        output.put_open(open, 0);
        output.write_to(&mut socket, u64::MAX).unwrap();
        output.give_back();
        output.open_capacity()
    };
    assert_eq!(turn(&mut output, 5), OPEN_BYTES);
    assert_eq!(turn(&mut output, 40_000), KEPT_BYTES);
    assert!(turn(&mut output, 40_000) >= 40_000);
    assert!(turn(&mut output, 40_000) >= 40_000);
    assert_eq!(turn(&mut output, 5), KEPT_BYTES);
    output.shrink();
    output.shrink();
    assert_eq!(output.open_capacity(), OPEN_BYTES);
    // The size of pushed messages does not predict the size of the client's replies.
    output.push(&vec![b'x'; 40_000], 0);
    output.write_to(&mut wide(), u64::MAX).unwrap();
    output.give_back();
    assert_eq!(output.open_capacity(), OPEN_BYTES);
}

#[test]
fn values_stand_between_the_bytes_in_front_of_which_they_were_put() {
    let value = |text: &[u8]| Shared::from(Arc::new(text.to_vec()));
    let mut output = Output::default();
    let values = vec![(0, value(b"A")), (2, value(b"B")), (2, value(b"C")), (4, value(b"D"))];
    output.put_open_with(b"1234".to_vec(), values, 0);
    assert_eq!(output.len(), 8);
    let mut socket = wide();
    output.write_to(&mut socket, 0).unwrap();
    assert_eq!(socket.taken, b"A12BC34D");
}

#[test]
fn short_writes_lose_nothing_and_the_length_stays_right() {
    let mut output = Output::default();
    let mut wanted = Vec::new();
    let mut socket = Narrow { taken: Vec::new(), room: 0 };
    for round in 0..200_u64 {
        let bytes = vec![round as u8; (round % 17) as usize];
        wanted.extend_from_slice(&bytes);
        if round % 5 == 0 {
            output.push_owned(bytes, round / 20);
        } else if round % 7 == 0 {
            output.push_shared(bytes.into(), round / 20);
        } else {
            output.push(&bytes, round / 20);
        }
        socket.room = (round % 11) as usize;
        output.write_to(&mut socket, u64::MAX).unwrap();
        assert_eq!(output.len(), wanted.len() - socket.taken.len());
    }
    socket.room = usize::MAX;
    output.write_to(&mut socket, u64::MAX).unwrap();
    assert_eq!(socket.taken, wanted);
    assert_eq!(output.len(), 0);
}
