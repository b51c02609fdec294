//! Tests the client and producer against a misbehaving server: the result for each reply, and that
//! a connection in an uncertain state is never reused.

use std::io::{Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{mpsc, Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use weir::codec::{self, Coordinate, Durability, Type};
use weir::{Client, Error, Producer, ProducerOptions};

/// The server's scripted reply to one request.
#[derive(Clone)]
enum Answer {
    Bytes(Vec<u8>),
    /// Sent before closing the connection.
    Last(Vec<u8>),
    /// Delayed until the next request arrives.
    Late(Vec<u8>),
}

fn frame(kind: Type, payload: &[u8]) -> Vec<u8> {
    let mut b = Vec::new();
    codec::append_frame(&mut b, kind, Durability::Durable, payload);
    b
}

fn ack() -> Answer {
    Answer::Bytes(frame(Type::Ack, b""))
}

fn nack(reason: u8) -> Answer {
    let payload: &[u8] = if reason == codec::VERSION_MISMATCH { &[reason, 9] } else { &[reason] };
    let bytes = frame(Type::Nack, payload);
    if reason == codec::INTERNAL_ERROR {
        Answer::Bytes(bytes)
    } else {
        Answer::Last(bytes)
    }
}

struct Server {
    path: PathBuf,
    connections: Arc<AtomicUsize>,
    thread: Option<JoinHandle<()>>,
}

/// The timeout of calls that get a reply. It only catches hangs.
const HANG: Duration = Duration::from_secs(120);

const PUSH_NUMBERED: u8 = 0xf0;

/// Refuses numbered pushes as an old daemon does, and does not count their connection. The scenarios of
/// `conformance client` test those.
fn read_request(s: &mut UnixStream, count: &AtomicUsize) -> bool {
    let mut head = [0; codec::HEADER_LEN];
    if s.read_exact(&mut head).is_err() {
        return false;
    }
    if head[5] == PUSH_NUMBERED {
        drop(s.write_all(&frame(Type::Nack, &[0x08])));
        count.fetch_sub(1, Ordering::Relaxed);
        return false;
    }
    let Ok(h) = codec::parse_header(&head) else { return false };
    s.read_exact(&mut vec![0; h.payload_len + 4]).is_ok()
}

impl Server {
    fn start(answers: Vec<Answer>) -> Server {
        static NUMBER: AtomicUsize = AtomicUsize::new(0);
        let path = std::env::temp_dir().join(format!(
            "weir-rust-{}-{}.sock",
            std::process::id(),
            NUMBER.fetch_add(1, Ordering::Relaxed)
        ));
        let _ = std::fs::remove_file(&path);
        let listener = UnixListener::bind(&path).unwrap();
        let connections = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&connections);
        let thread = thread::spawn(move || {
            let mut answers = answers.into_iter().peekable();
            while answers.peek().is_some() {
                let (mut s, _) = listener.accept().unwrap();
                count.fetch_add(1, Ordering::Relaxed);
                while answers.peek().is_some() && read_request(&mut s, &count) {
                    match answers.next().unwrap() {
                        Answer::Bytes(b) => drop(s.write_all(&b)),
                        Answer::Last(b) => {
                            drop(s.write_all(&b));
                            break;
                        }
                        Answer::Late(b) => {
                            if !read_request(&mut s, &count) {
                                break;
                            }
                            drop(s.write_all(&b));
                        }
                    }
                }
            }
        });
        Server { path, connections, thread: Some(thread) }
    }

    fn client(&self) -> Client {
        Client::new(&self.path).with_timeout(HANG)
    }

    fn stop(&mut self) -> usize {
        self.thread.take().unwrap().join().unwrap();
        let _ = std::fs::remove_file(&self.path);
        self.connections.load(Ordering::Relaxed)
    }
}

/// Returns the error of a push that gets `answer`, and checks that the next push succeeds.
fn push_twice(answer: Answer) -> (Error, usize) {
    let silent = matches!(&answer, Answer::Late(_)) || matches!(&answer, Answer::Bytes(b) if b.is_empty());
    let mut server = Server::start(vec![answer, ack()]);
    let mut client = server.client().with_timeout(if silent { Duration::from_secs(1) } else { HANG });
    let got = client.push(Durability::Durable, b"x").expect_err("the first push");
    let mut client = client.with_timeout(HANG);
    client.push(Durability::Durable, b"y").expect("the push after it");
    drop(client);
    (got, server.stop())
}

#[test]
fn every_nack_reason_surfaces() {
    for reason in 1..=255u8 {
        let (e, connections) = push_twice(nack(reason));
        match &e {
            Error::Transient => assert_eq!((reason, connections), (codec::INTERNAL_ERROR, 1)),
            Error::Refused { reason: got, daemon_version } => {
                assert_eq!((*got, connections), (reason, 2));
                assert_eq!(*daemon_version, (reason == codec::VERSION_MISMATCH).then_some(9));
            }
            e => panic!("reason {reason}: {e}"),
        }
        assert_eq!(e.may_retry(), reason == codec::INTERNAL_ERROR);
        if reason == codec::VERSION_MISMATCH {
            assert!(e.to_string().contains("version 9") && e.to_string().contains("version 1"), "{e}");
        }
        if reason == 0x0a || reason > 0x0b {
            assert!(e.to_string().contains(&format!("Unassigned (0x{reason:02x})")), "{e}");
        }
    }
}

#[test]
fn invalid_replies_leave_the_record_unknown() {
    let mut other_version = frame(Type::Ack, b"");
    other_version[4] = 2;
    let mut bad_crc = frame(Type::Nack, &[6]);
    *bad_crc.last_mut().unwrap() ^= 1;
    let huge = codec::header(Type::Ack, Durability::Durable, codec::MAX_PAYLOAD).to_vec();
    for (name, answer) in [
        ("garbage", Answer::Last(vec![b'g'; 40])),
        ("half a reply", Answer::Last(frame(Type::Ack, b"")[..7].to_vec())),
        ("no reply", Answer::Last(Vec::new())),
        ("silence", Answer::Bytes(Vec::new())),
        ("a late reply", Answer::Late(frame(Type::Ack, b""))),
        ("wrong type", Answer::Bytes(frame(Type::HealthCheckResponse, b""))),
        ("tracked ack to a push", Answer::Bytes(frame(Type::AckTracked, &[0; 60]))),
        ("ack with a payload", Answer::Bytes(frame(Type::Ack, &[0]))),
        ("nack too long", Answer::Bytes(frame(Type::Nack, &[0; 3]))),
        ("nack without a reason", Answer::Bytes(frame(Type::Nack, &[]))),
        ("a request", Answer::Bytes(frame(Type::Push, b"x"))),
        ("bad checksum", Answer::Bytes(bad_crc)),
        ("other version", Answer::Bytes(other_version)),
        ("announces 16 MiB", Answer::Bytes(huge)),
    ] {
        let (e, connections) = push_twice(answer);
        assert!(matches!(e, Error::Unknown { .. }), "{name}: {e:?}");
        assert!(e.may_retry(), "{name}");
        assert_eq!(connections, 2, "{name}");
    }
}

#[test]
fn arguments_are_checked_before_anything_is_sent() {
    let mut client = Client::new("/nowhere/weir.sock").with_timeout(Duration::from_millis(50));
    let large = vec![0; codec::MAX_PAYLOAD + 1];
    for e in [
        client.push(Durability::Durable, b"").unwrap_err(),
        client.push(Durability::Durable, &large).unwrap_err(),
        client.push_tracked(Durability::Durable, b"").unwrap_err(),
        client.push_batch::<&[u8]>(Durability::Durable, &[]).unwrap_err(),
        client.push_batch(Durability::Durable, &[b"" as &[u8]]).unwrap_err(),
        client.push_batch(Durability::Durable, &vec![b"x"; codec::MAX_BATCH_RECORDS + 1]).unwrap_err(),
        client.push_batch(Durability::Durable, &[&large[1..], &large[1..]]).unwrap_err(),
    ] {
        assert!(matches!(e, Error::Invalid(_)) && !e.may_retry(), "{e}");
    }
    assert!(matches!(client.health().unwrap_err(), Error::Unknown { source: Some(_), .. }));
}

#[test]
fn batch_replies_are_checked_against_the_request() {
    let records = [b"record"; 9];
    let ok = |payload: &[u8]| Answer::Bytes(frame(Type::AckBatch, payload));
    let mut server = Server::start(vec![
        ok(&[1, 9, 0, 0x0d, 0x01]),
        ok(&[1, 8, 0, 0x0d]),
        ok(&[1, 9, 0, 0x0d, 0x03]),
        ok(&[1, 9, 0, 0x0d]),
        ok(&[2, 9, 0, 0x0d, 0x01]),
        nack(0x0b),
    ]);
    let mut client = server.client();
    let acked = client.push_batch(Durability::Durable, &records).unwrap();
    assert_eq!(acked, [true, false, true, true, false, false, false, false, true]);
    for _ in 0..4 {
        assert!(matches!(client.push_batch(Durability::Durable, &records), Err(Error::Unknown { .. })));
    }
    assert!(matches!(client.push_batch(Durability::Durable, &records), Err(Error::Refused { reason: 0x0b, .. })));
    drop(client);
    assert_eq!(server.stop(), 5);
}

#[test]
fn coordinates_are_checked_against_the_record() {
    let answer = |id| {
        let mut payload = Vec::new();
        codec::append_coordinate(&mut payload, &Coordinate { segment: "seg/a".into(), index: 7, id });
        payload
    };
    let good = answer(codec::record_id("seg/a", 7, b"hello"));
    let other = answer([7; 32]);
    let mut server = Server::start(vec![
        Answer::Bytes(frame(Type::AckTracked, &good)),
        Answer::Bytes(frame(Type::AckTracked, &other)),
        Answer::Bytes(frame(Type::AckTracked, &good[..42])),
    ]);
    let mut client = server.client();
    let at = client.push_tracked(Durability::Durable, b"hello").unwrap();
    assert_eq!((at.segment.as_str(), at.index), ("seg/a", 7));
    for _ in 0..2 {
        assert!(matches!(client.push_tracked(Durability::Durable, b"hello"), Err(Error::Unknown { .. })));
    }
    drop(client);
    server.stop();
}

/// Returns a one-word name for an outcome.
fn word(r: &Result<(), Error>) -> &'static str {
    match r {
        Ok(()) => "acked",
        Err(Error::Refused { .. }) => "refused",
        Err(Error::Transient) => "transient",
        Err(Error::Unknown { .. }) => "unknown",
        Err(_) => "invalid",
    }
}

fn producer(server: &Server) -> (Producer<usize>, Arc<Mutex<Vec<(usize, &'static str)>>>) {
    let outcomes = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&outcomes);
    let mut options = ProducerOptions::new(&server.path);
    options.window = 32;
    options.timeout = Duration::from_secs(10); // each test waits this out once
    options.max_backoff = Duration::from_millis(60);
    (Producer::new(options, move |o| recorded.lock().unwrap().push((o.tag, word(&o.result)))), outcomes)
}

#[test]
fn a_producer_reports_each_outcome_once_and_in_order() {
    let garbage = Answer::Last(vec![b'g'; 16]);
    let mut server = Server::start(vec![
        ack(),
        ack(),
        nack(codec::INTERNAL_ERROR),
        ack(),
        nack(4),
        ack(),
        ack(),
        garbage,
        Answer::Bytes(Vec::new()),
        ack(),
    ]);
    let want = ["acked", "acked", "transient", "acked", "refused", "acked", "acked", "unknown", "unknown", "acked"];
    let (mut p, outcomes) = producer(&server);
    assert!(matches!(p.send(b"", 99), Err(Error::Invalid(_))));
    for i in 0..want.len() {
        p.send(b"payload", i).unwrap();
        if i >= 3 {
            p.try_flush(Duration::MAX).unwrap(); // match each scripted reply to one record
        }
    }
    drop(p);
    assert_eq!(*outcomes.lock().unwrap(), want.into_iter().enumerate().collect::<Vec<_>>());
    assert_eq!(server.stop(), 4);
}

#[test]
fn a_lost_connection_leaves_its_window_unknown() {
    let mut server = Server::start(vec![Answer::Last(frame(Type::Ack, b""))]);
    let (mut p, outcomes) = producer(&server);
    for i in 0..20 {
        p.send(b"payload", i).unwrap();
    }
    p.flush().unwrap();
    server.stop();
    p.send(b"nobody listens", 20).unwrap();
    drop(p);
    let outcomes = outcomes.lock().unwrap();
    assert_eq!(outcomes.len(), 21);
    for (i, (tag, outcome)) in outcomes.iter().enumerate() {
        assert_eq!((*tag, *outcome), (i, if i == 0 { "acked" } else { "unknown" }));
    }
}

#[test]
fn flush_waits_for_the_last_callback() {
    // The second reply is never sent: it keeps the connection open.
    let server = Server::start(vec![nack(codec::INTERNAL_ERROR), ack()]);
    let (report, events) = mpsc::channel();
    let (flushed, wait) = mpsc::channel::<()>();
    let wait = Mutex::new(wait);
    let mut p = Producer::new(ProducerOptions::new(&server.path), move |_| {
        report.send("entered").unwrap();
        // Times out unless flush returns too early.
        let _ = wait.lock().unwrap().recv_timeout(Duration::from_millis(200));
        report.send("returned").unwrap();
    });
    p.send(b"payload", ()).unwrap();
    assert_eq!(events.recv(), Ok("entered"));
    std::fs::remove_file(&server.path).unwrap();
    p.flush().unwrap();
    assert_eq!(events.try_recv(), Ok("returned"));
    drop(flushed);
}

#[test]
fn a_panicking_callback_affects_no_other_record() {
    let mut server = Server::start(vec![ack(), ack()]);
    let (report, outcomes) = mpsc::channel();
    let options = ProducerOptions { timeout: Duration::from_secs(10), ..ProducerOptions::new(&server.path) };
    let mut p = Producer::new(options, move |o| {
        report.send(o.tag).unwrap();
        std::panic::resume_unwind(Box::new(())); // a panic without a message on stderr
    });
    // Two records are acked, and two fail with the connection.
    let sender = thread::spawn(move || (0..4).for_each(|i| p.send(b"payload", i).unwrap()));
    server.stop();
    for i in 0..4 {
        assert_eq!(outcomes.recv_timeout(HANG), Ok(i));
    }
    sender.join().unwrap();
}

/// Runs `child` on a forked process's copy of `value`, and returns the parent's copy. Fails if the
/// child panics or hangs.
fn forked<T>(value: T, child: impl FnOnce(T)) -> T {
    unsafe extern "C" {
        fn fork() -> i32;
        fn alarm(seconds: u32) -> u32;
        fn waitpid(pid: i32, status: *mut i32, options: i32) -> i32;
        fn _exit(status: i32) -> !;
    }
    // SAFETY: the child never returns to the test harness, and `status` outlives `waitpid`.
    unsafe {
        let pid = fork();
        assert!(pid >= 0);
        if pid == 0 {
            alarm(10);
            _exit(std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| child(value))).is_err().into());
        }
        let mut status = 0;
        assert_eq!((waitpid(pid, &mut status, 0), status), (pid, 0), "the child failed");
    }
    value
}

#[test]
fn a_forked_client_leaves_the_parents_connection_alone() {
    let mut server = Server::start(vec![ack(), ack()]);
    let mut client = Client::new(&server.path);
    client.push(Durability::Durable, b"before").unwrap();
    // From here on, only the parent's connection can give an ack.
    std::fs::remove_file(&server.path).unwrap();
    let mut client = forked(client, |c| {
        let mut c = c.with_timeout(Duration::from_millis(100));
        assert_eq!(word(&c.push(Durability::Durable, b"child")), "unknown");
    });
    client.push(Durability::Durable, b"after").unwrap();
    assert_eq!(server.stop(), 1);
}

#[test]
fn a_forked_producer_leaves_the_parents_connection_alone() {
    for child_sends in [false, true] {
        // The child's server is bound to the same address after the parent has connected.
        // The first server holds its second ack until the parent sends a third record.
        let mut first =
            Server::start(vec![ack(), Answer::Late([frame(Type::Ack, b""), frame(Type::Ack, b"")].concat())]);
        let second = Server::start(vec![ack(), nack(codec::INTERNAL_ERROR)]);
        let (report, outcomes) = mpsc::channel();
        let mut p =
            Producer::new(ProducerOptions::new(&first.path), move |o| report.send((o.tag, word(&o.result))).unwrap());
        // One exchange with each server, so that no thread is starting, and holding std's locks, at the fork.
        Client::new(&second.path).push(Durability::Durable, b"payload").unwrap();
        p.send(b"payload", "flushed").unwrap();
        p.flush().unwrap();
        assert_eq!(outcomes.try_recv(), Ok(("flushed", "acked")));
        p.send(b"payload", "parent").unwrap();
        std::fs::rename(&second.path, &first.path).unwrap();
        let mut p = forked(p, |mut p| {
            let mut want = vec![];
            if child_sends {
                p.send(b"payload", "child").unwrap();
                want.push(("child", "transient"));
            }
            drop(p);
            // The parent's record has no outcome here if its thread held the lock at the fork.
            assert_eq!(outcomes.try_iter().filter(|o| *o != ("parent", "unknown")).collect::<Vec<_>>(), want);
        });
        p.send(b"payload", "third").unwrap();
        drop(p);
        assert_eq!(outcomes.try_iter().collect::<Vec<_>>(), [("parent", "acked"), ("third", "acked")]);
        assert_eq!(first.stop(), 1);
    }
}
