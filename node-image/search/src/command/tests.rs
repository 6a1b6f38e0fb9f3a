//! The commands, from their arguments to their replies.
