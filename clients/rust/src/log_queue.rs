//! The queue behind [`LogWriter`](crate::LogWriter). See docs/guides/clients.md, "Log handlers".

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use crate::client::Client;
use crate::codec::{Durability, MAX_PAYLOAD};
use crate::error::Error;
use crate::exit::{flush_at_exit, EXITING};
use crate::log::LogOptions;
use crate::per_process::PerProcess;
use crate::writer::{complain, Writer};

const BATCH_RECORDS: usize = 512;
const BATCH_BYTES: usize = 1 << 20;
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const MAX_PAUSE: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const DROPPED: &str = "were dropped";
const WAITING: &str = "log lines are waiting in memory, and are lost if the process ends first";
const PENDING: &str = "are not stored yet, and are lost if the process ends";

/// A queue that has a thread, and its wait for acks.
type Running = (Arc<Queue>, Duration);

static RUNNING: PerProcess<Mutex<Vec<Running>>> = PerProcess::new();

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    lines: VecDeque<Vec<u8>>,
    bytes: usize, // queued or in flight
    // Positions in the sequence of lines.
    added: usize,
    settled: usize,
    warned: usize, // lines up to here were reported on standard error
    dropped: usize,
    unnoticed: usize, // drops not yet reported in a record
    unprinted: usize, // drops not yet reported on standard error
    printed_at: Option<Instant>,
    running: bool,  // the thread was started
    up: bool,       // connected, and the latest push did not fail
    dropping: bool, // a write has waited for room in vain, so the next ones do not wait
    stalled: bool,  // the same for a wait for acks
}

impl State {
    fn drop_lines(&mut self, lines: usize) {
        self.dropped += lines;
        self.unnoticed += lines;
        self.unprinted += lines;
        self.print_drops(REPORT_INTERVAL);
    }

    fn print_drops(&mut self, interval: Duration) {
        if self.unprinted > 0 && self.printed_at.is_none_or(|at| at.elapsed() >= interval) {
            print(std::mem::take(&mut self.unprinted), DROPPED);
            self.printed_at = Some(Instant::now());
        }
    }
}

fn print(lines: usize, fate: &str) {
    complain(&format!("{lines} log lines {fate}"));
}

/// Pushes lines with numbers, or without them to a daemon with plain wire v1.
struct Sender {
    client: Client,
    writer: Writer,
    old_until: Option<u64>, // up to this connection of the client's, the daemon lacks numbered pushes
}

impl Sender {
    /// Pushes the lines once, and removes those that are acked.
    fn attempt(&mut self, lines: &mut Vec<&[u8]>) -> Result<(), Error> {
        if self.old_until < Some(self.client.connections) {
            let result = self.client.push_numbered(
                &mut self.writer,
                |writer, out| writer.frame(out, Durability::Durable, 0, &[], lines),
                |writer, reply| writer.check(reply, lines.len()),
            );
            let last = self.writer.settled + lines.len() as u64;
            if matches!(result, Err(Error::Unknown { .. })) {
                self.writer.unanswered = last;
            }
            if result? {
                self.writer.settled = last;
                lines.clear();
                return Ok(());
            }
            self.old_until = Some(self.client.connections + 1);
            self.writer.settled += BATCH_RECORDS as u64; // some of these numbers may be stored
        }
        let mut acked = self.client.push_batch(Durability::Durable, lines)?.into_iter();
        lines.retain(|_| acked.next() != Some(true));
        Ok(())
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn wait<'a>(
        &self,
        state: MutexGuard<'a, State>,
        limit: Duration,
        done: impl Fn(&State) -> bool,
    ) -> MutexGuard<'a, State> {
        self.changed.wait_timeout_while(state, limit, |s| !done(s)).unwrap_or_else(PoisonError::into_inner).0
    }

    pub(crate) fn dropped(&self) -> usize {
        self.lock().dropped
    }

    /// Queues or drops a line. If `acked` is set, waits at most `ack_wait` for its ack.
    pub(crate) fn add(self: &Arc<Self>, line: Vec<u8>, options: &LogOptions, acked: bool, ack_wait: Duration) {
        let mut state = self.lock();
        state.running = state.running || self.start(options, ack_wait);
        let fits = |s: &State| s.bytes == 0 || s.bytes + line.len() <= options.queue_bytes;
        if !fits(&state) && !state.dropping {
            state = self.wait(state, options.wait, fits);
        }
        let mut keep = fits(&state);
        if !keep {
            // A daemon that is only slow costs each write its wait, but not its line.
            keep = state.up && state.bytes + line.len() <= 2 * options.queue_bytes + BATCH_BYTES;
            state.dropping = !keep;
        }
        if state.lines.is_empty() {
            self.changed.notify_all();
        }
        if keep && state.running && line.len() <= MAX_PAYLOAD / 2 {
            state.added += 1;
            state.bytes += line.len();
            state.lines.push_back(line);
        } else {
            state.drop_lines(1);
        }
        if acked || EXITING.load(Ordering::SeqCst) {
            let limit = if state.stalled { Duration::ZERO } else { ack_wait };
            drop(state);
            self.flush(limit);
        }
    }

    /// Waits at most `limit` for the acks of the queued lines, and reports what the process would
    /// lose if it ended. Returns the number of lines that are neither stored nor reported in a record.
    pub(crate) fn flush(&self, limit: Duration) -> usize {
        let state = self.lock();
        let goal = state.added;
        let mut state = self.wait(state, limit, |s| s.settled >= goal && s.unnoticed == 0);
        let missing = goal.saturating_sub(state.settled) + state.unnoticed;
        state.stalled |= missing > 0 && !limit.is_zero();
        state.print_drops(Duration::ZERO);
        let unreported = goal.saturating_sub(state.settled.max(state.warned));
        if unreported > 0 {
            state.warned = goal;
            print(unreported, if EXITING.load(Ordering::SeqCst) { DROPPED } else { PENDING });
        }
        missing
    }

    fn start(self: &Arc<Self>, options: &LogOptions, ack_wait: Duration) -> bool {
        let (queue, client) = (Arc::clone(self), Client::new(&options.path));
        if thread::Builder::new().name("weir-log".into()).spawn(move || queue.send(client)).is_err() {
            return false;
        }
        RUNNING.get().lock().unwrap_or_else(PoisonError::into_inner).push((Arc::clone(self), ack_wait));
        flush_at_exit();
        true
    }

    /// Sends queued lines until the program exits.
    fn send(&self, mut client: Client) {
        let up = client.connect_once();
        self.lock().up = up;
        let mut sender = Sender { client, writer: Writer::new(), old_until: None };
        loop {
            let (batch, drops) = self.next();
            if drops > 0 {
                self.push(&mut sender, vec![&drop_notice(drops)]);
            }
            let refused = self.push(&mut sender, batch.iter().map(Vec::as_slice).collect());
            let mut state = self.lock();
            state.unnoticed -= drops;
            state.drop_lines(refused);
            state.settled += batch.len();
            state.bytes -= batch.iter().map(Vec::len).sum::<usize>();
            (state.up, state.dropping, state.stalled) = (true, false, false);
            drop(state);
            self.changed.notify_all();
        }
    }

    /// Waits for lines and dequeues a batch. Also returns the number of drops that no record reports.
    fn next(&self) -> (Vec<Vec<u8>>, usize) {
        let mut state = self.lock();
        let ready = |s: &State| !s.lines.is_empty() || s.unnoticed > 0;
        while !ready(&state) {
            let limit = if state.unprinted > 0 { REPORT_INTERVAL } else { Duration::MAX };
            state = self.wait(state, limit, ready);
            state.print_drops(REPORT_INTERVAL);
        }
        let (mut batch, mut size) = (Vec::new(), 0);
        while let Some(line) = state.lines.front() {
            size += line.len();
            if batch.len() == BATCH_RECORDS || !batch.is_empty() && size > BATCH_BYTES {
                break;
            }
            batch.extend(state.lines.pop_front());
        }
        (batch, state.unnoticed)
    }

    /// Retries until each line is acked or permanently refused. Returns the number refused.
    fn push(&self, sender: &mut Sender, mut rest: Vec<&[u8]>) -> usize {
        let mut pause = FIRST_PAUSE;
        while !rest.is_empty() {
            match sender.attempt(&mut rest) {
                Ok(()) => {}
                Err(e) if e.may_retry() => {}
                Err(_) if rest.len() == 1 => {
                    sender.writer.settled += 1;
                    return 1;
                }
                Err(_) => {
                    let second = rest.split_off(rest.len() / 2);
                    return self.push(sender, rest) + self.push(sender, second);
                }
            }
            if !rest.is_empty() {
                let mut state = self.lock();
                state.up = false;
                state.print_drops(REPORT_INTERVAL);
                drop(state);
                if pause < MAX_PAUSE && 2 * pause >= MAX_PAUSE {
                    complain(WAITING); // once for each outage
                }
                thread::sleep(pause);
                pause = (2 * pause).min(MAX_PAUSE);
            }
        }
        0
    }
}

pub(crate) fn flush_all() {
    let queues = RUNNING.get().lock().unwrap_or_else(PoisonError::into_inner).clone();
    for (queue, limit) in queues {
        queue.flush(limit);
    }
}

fn drop_notice(lines: usize) -> Vec<u8> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let message = "log lines were dropped: weir was not accepting them";
    format!(r#"{{"timestamp":{now:.3},"level":"WARN","fields":{{"message":"{message}","dropped":{lines}}}}}"#)
        .into_bytes()
}
