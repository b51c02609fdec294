//! The call for a request handler. See docs/guides/clients.md, "Pushing from a request handler".

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::task::Waker;
use std::time::Duration;

use crate::dial;
use crate::error::Error;
use crate::per_process::PerProcess;
use crate::producer::{Outcome, Producer, ProducerOptions};
use crate::request::check_record;

/// The longest pause between attempts to connect.
const RECONNECT: Duration = Duration::from_millis(100);

/// A producer that many threads or tasks share, each of which waits for the ack of its own record. Concurrent
/// calls share a commit. A call waits through a restart of the daemon, and weir stores its record once.
///
/// A record whose call has timed out after it was sent is resent until it is acked. Dropping the producer waits
/// for such records, for at most the timeout of its options.
///
/// ```no_run
/// use std::time::Duration;
///
/// let producer = weir::SharedProducer::new(weir::ProducerOptions::new(weir::default_path()));
/// match producer.push(b"hello", Duration::from_secs(5)) {
///     Ok(()) => println!("stored"),
///     Err(e) if e.may_be_stored() => println!("unknown: {e}"),
///     Err(e) => println!("not stored: {e}"),
/// }
/// ```
pub struct SharedProducer {
    options: ProducerOptions,
    tls: dial::Tls,
    producer: PerProcess<Mutex<Option<Producer<Arc<Slot>>>>>, // created by the first push
}

impl SharedProducer {
    /// Creates a producer, which connects on demand. It ignores a `max_backoff` above 100 ms.
    pub fn new(mut options: ProducerOptions) -> Self {
        options.max_backoff = options.max_backoff.min(RECONNECT);
        SharedProducer { options, tls: dial::Tls::default(), producer: PerProcess::new() }
    }

    /// See [`Client::with_tls`](crate::Client::with_tls). Call it before the first push.
    #[cfg(feature = "tls")]
    pub fn with_tls(mut self, config: Arc<rustls::ClientConfig>) -> Self {
        self.tls = dial::Tls::new(config);
        self
    }

    /// Stores a record of 1 byte to 16 MiB, and returns at its ack or after `timeout`. An error's
    /// [`may_be_stored`](Error::may_be_stored) says whether pushing the record again can store it twice.
    pub fn push(&self, payload: &[u8], timeout: Duration) -> Result<(), Error> {
        let call = self.start(payload)?;
        drop(call.slot.filled.wait_timeout_while(call.slot.lock(), timeout, |state| state.result.is_none()));
        call.conclude(timeout)
    }

    /// The tokio version of [`SharedProducer::push`]. It needs a runtime with time enabled. Dropping the future
    /// withdraws the record, unless it has been sent.
    #[cfg(feature = "tokio")]
    pub async fn push_async(&self, payload: &[u8], timeout: Duration) -> Result<(), Error> {
        use std::task::Poll;

        let call = self.start(payload)?;
        let filled = std::future::poll_fn(|context| {
            let mut state = call.slot.lock();
            if state.result.is_some() {
                return Poll::Ready(());
            }
            state.waker = Some(context.waker().clone());
            Poll::Pending
        });
        let _ = tokio::time::timeout(timeout, filled).await; // conclude sees whether there is a result
        call.conclude(timeout)
    }

    fn start(&self, payload: &[u8]) -> Result<Call<'_>, Error> {
        check_record(payload)?;
        let slot = Arc::new(Slot::default());
        self.with_producer(|producer| producer.queue_push(payload, Arc::clone(&slot)))?;
        Ok(Call { owner: self, slot, concluded: false })
    }

    /// Runs `action`, which must not block, on the producer of this process.
    fn with_producer<R>(&self, action: impl FnOnce(&mut Producer<Arc<Slot>>) -> R) -> R {
        let mut producer = self.producer.get().lock().unwrap_or_else(PoisonError::into_inner);
        action(producer.get_or_insert_with(|| {
            let report = |outcome: Outcome<Arc<Slot>>| outcome.tag.fill(outcome.result);
            Producer::for_pushes(self.options.clone(), self.tls.clone(), report)
        }))
    }
}

/// Carries a result from the producer's thread to a caller.
#[derive(Default)]
struct Slot {
    state: Mutex<SlotState>,
    filled: Condvar,
}

#[derive(Default)]
struct SlotState {
    result: Option<Result<(), Error>>,
    waker: Option<Waker>,
}

impl Slot {
    fn lock(&self) -> MutexGuard<'_, SlotState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn fill(&self, result: Result<(), Error>) {
        let mut state = self.lock();
        state.result = Some(result);
        let waker = state.waker.take();
        drop(state);
        self.filled.notify_one();
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

/// A push in progress.
struct Call<'a> {
    owner: &'a SharedProducer,
    slot: Arc<Slot>,
    concluded: bool,
}

impl Call<'_> {
    /// Returns the result of a call that has waited for at most `timeout`.
    fn conclude(mut self, timeout: Duration) -> Result<(), Error> {
        self.concluded = true;
        let result = self.slot.lock().result.take();
        if let Some(result) = result {
            return result;
        }
        let withdrawn = self.withdraw();
        let explain = |text: String| self.owner.with_producer(|producer| producer.explain(&text));
        if withdrawn {
            return Err(Error::NotSent(explain(format!("the record was not sent within {timeout:?}"))));
        }
        Err(Error::protocol(explain(format!("the record may still be stored: no ack within {timeout:?}"))))
    }

    fn withdraw(&self) -> bool {
        self.owner.with_producer(|producer| producer.withdraw_push(|slot| Arc::ptr_eq(slot, &self.slot)))
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        if !self.concluded {
            self.withdraw();
        }
    }
}
