//! Writes log lines on a dedicated thread, so that a hung disk under the log file does not block the threads that log.
//!
//! A caller waits briefly for its line to be written, so that an event is normally in the log before its effects are
//! visible. Once such a wait times out, callers stop waiting until the writer has caught up.

use parking_lot::{Condvar, Mutex};
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

/// How long a caller waits for its own line.
const LINE_WAIT: Duration = Duration::from_millis(10);
/// Bytes of unwritten lines after which new ones are dropped.
const QUEUED_BYTES_MAX: usize = 4 << 20;

#[derive(Default)]
pub(super) struct LogQueue {
    state: Mutex<State>,
    queued: Condvar,
    written: Condvar,
}

#[derive(Default)]
struct State {
    lines: Vec<Vec<u8>>,
    /// Size of the unwritten lines, including those that the thread has already taken.
    bytes: usize,
    /// Set when a caller's wait times out, and cleared once the queue is empty. Callers do not wait meanwhile.
    is_writer_behind: bool,
    dropped: u64,
}

impl LogQueue {
    /// Starts the thread, which runs until the process exits.
    pub(super) fn start(sink: impl Write + Send + 'static) -> io::Result<Arc<LogQueue>> {
        let queue = Arc::new(LogQueue::default());
        let shared = queue.clone();
        std::thread::Builder::new().name("log".to_owned()).spawn(move || shared.run(sink))?;
        Ok(queue)
    }

    /// Waits until all lines are written, but no longer than `limit`.
    pub(super) fn drain(&self, limit: Duration) {
        self.written.wait_while_for(&mut self.state.lock(), |state| state.bytes > 0, limit);
    }

    fn run(&self, mut sink: impl Write) {
        loop {
            let mut state = self.state.lock();
            self.queued.wait_while(&mut state, |state| state.lines.is_empty());
            let lines = std::mem::take(&mut state.lines);
            drop(state);
            for line in &lines {
                // There is nowhere to report a failure to write the log.
                let _ = sink.write_all(line);
            }
            let mut state = self.state.lock();
            state.bytes -= lines.iter().map(Vec::len).sum::<usize>();
            state.is_writer_behind &= state.bytes > 0;
            let dropped = std::mem::take(&mut state.dropped);
            drop(state);
            self.written.notify_all();
            if dropped > 0 {
                tracing::warn!(
                    lines = dropped,
                    "dropped log lines because the log output was blocked"
                );
            }
        }
    }
}

impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut state = self.state.lock();
        if state.bytes >= QUEUED_BYTES_MAX {
            state.dropped += 1;
            return Ok(line.len());
        }
        state.bytes += line.len();
        state.lines.push(line.to_vec());
        self.queued.notify_one();
        if !state.is_writer_behind {
            self.written.wait_while_for(&mut state, |state| state.bytes > 0, LINE_WAIT);
            state.is_writer_behind = state.bytes > 0;
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;

    /// Without the queue, the first write to the full pipe would block this test forever.
    #[test]
    fn blocked_output_does_not_block_callers_and_bounds_memory() {
        let (mut reader, writer) = io::pipe().unwrap();
        let queue = LogQueue::start(writer).unwrap();
        let line = |n: u8| vec![n; 1 << 20];
        (0..100).for_each(|n| (&*queue).write_all(&line(n)).unwrap());
        assert_eq!(queue.state.lock().dropped, 96);

        let mut received = vec![0; QUEUED_BYTES_MAX];
        reader.read_exact(&mut received).unwrap();
        assert!(received == (0..4).flat_map(line).collect::<Vec<_>>());
        queue.drain(Duration::from_secs(60));
        (&*queue).write_all(b"later").unwrap();
        reader.read_exact(&mut received[..5]).unwrap();
        assert_eq!(&received[..5], b"later");
    }
}
