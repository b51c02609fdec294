use std::sync::OnceLock;

/// A value that each process has for itself. A forked child inherits its parent's, with the locks
/// in any state and without its threads, so it must not touch that one.
pub(crate) struct PerProcess<T>(OnceLock<Box<(u32, T, PerProcess<T>)>>);

impl<T: Default> PerProcess<T> {
    pub(crate) const fn new() -> Self {
        PerProcess(OnceLock::new())
    }

    pub(crate) fn get(&self) -> &T {
        let pid = std::process::id();
        let mut next = self;
        loop {
            let (owner, value, rest) = &**next.0.get_or_init(|| Box::new((pid, T::default(), PerProcess::new())));
            if *owner == pid {
                return value;
            }
            next = rest;
        }
    }
}
