//! The released classes of keyspace events, which lack that of arrays.

use crate::engine::keyspace::notify::{Class, Events};

macro_rules! released {
    ($($name:ident)*) => {
        #[deprecated]
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u16)]
        pub enum EventClass { $($name = Class::$name as u16),* }

        fn current(class: EventClass) -> Class {
            match class { $(EventClass::$name => Class::$name),* }
        }
    };
}
released!(Generic String List Set Hash SortedSet Expired Evicted Stream Module KeyMiss New);

#[deprecated]
impl Events {
    pub fn wants(self, class: EventClass) -> bool {
        self.selects(current(class))
    }
}

#[deprecated]
impl crate::engine::core::Core {
    pub fn notify(&mut self, db: usize, class: EventClass, event: &str, key: &[u8]) {
        self.emit(db, current(class), event, key);
    }
}

#[deprecated]
impl crate::commands::Ctx<'_> {
    pub fn notify(&mut self, class: EventClass, event: &str, key: &[u8]) {
        self.emit(current(class), event, key);
    }

    pub fn notify_in(&mut self, db: usize, class: EventClass, event: &str, key: &[u8]) {
        self.emit_in(db, current(class), event, key);
    }
}
