//! Delivers items in order, each after the same delay.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

static DELAY_MICROS: AtomicU64 = AtomicU64::new(0);

pub(crate) fn set_delay(micros: u64) {
    DELAY_MICROS.store(micros, Ordering::Relaxed);
}

pub(crate) struct DelayQueue<T>(Sender<(Instant, T)>);

impl<T: Send + 'static> DelayQueue<T> {
    pub(crate) fn start(mut deliver: impl FnMut(T) + Send + 'static) -> DelayQueue<T> {
        let (sender, items) = channel::<(Instant, T)>();
        thread::spawn(move || {
            for (due, item) in items {
                thread::sleep(due - Instant::now());
                deliver(item);
            }
        });
        DelayQueue(sender)
    }

    pub(crate) fn push(&self, item: T) {
        let due = Instant::now() + Duration::from_micros(DELAY_MICROS.load(Ordering::Relaxed));
        self.0
            .send((due, item))
            .expect("the thread outlives the queue");
    }
}
