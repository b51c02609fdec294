//! Lets producers and log queues finish when the process ends. No destructor runs for a global one, or
//! in `process::exit`.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, Once, PoisonError, Weak};

use crate::log_queue;
use crate::per_process::PerProcess;

pub(crate) trait AtExit: Send + Sync {
    fn at_exit(&self);
}

/// No later hook will flush.
pub(crate) static EXITING: AtomicBool = AtomicBool::new(false);
static PRODUCERS: PerProcess<Mutex<Vec<Weak<dyn AtExit>>>> = PerProcess::new();

pub(crate) fn register(producer: Weak<dyn AtExit>) {
    let mut all = PRODUCERS.get().lock().unwrap_or_else(PoisonError::into_inner);
    all.retain(|other| other.strong_count() > 0);
    all.push(producer);
    drop(all);
    flush_at_exit();
}

/// Makes the C runtime flush everything when `main` returns or panics, and in `process::exit`.
#[allow(unsafe_code)]
pub(crate) fn flush_at_exit() {
    unsafe extern "C" {
        fn atexit(hook: extern "C" fn()) -> std::ffi::c_int;
    }
    extern "C" fn hook() {
        EXITING.store(true, Ordering::SeqCst);
        let producers = PRODUCERS.get().lock().unwrap_or_else(PoisonError::into_inner).clone();
        producers.iter().filter_map(Weak::upgrade).for_each(|producer| producer.at_exit());
        log_queue::flush_all();
    }
    static REGISTERED: Once = Once::new();
    REGISTERED.call_once(|| {
        // SAFETY: the declaration matches C's, and hook is valid for the life of the program.
        if unsafe { atexit(hook) } != 0 {
            EXITING.store(true, Ordering::SeqCst); // without a hook, every log line waits for its ack
        }
    });
}
