//! `outrigger-local logs`: prints and follows the log files of a running or stopped cluster.

use outrigger_resources::cluster::ids::{PerPool, PodId};
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Seek as _, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::args::Logs;
use crate::errors::LocalError;
use crate::layout::Layout;
use crate::stopped;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Prints the selected logs. With `--follow`, it returns only on an error or when the output is closed.
pub(crate) async fn print(how: &Logs, layout: &Layout, out: &mut impl Write) -> Result<(), LocalError> {
    stopped::check_name(layout, &how.target.name)?;
    if files(how, layout).is_empty() {
        let member = how.ordinal.map_or_else(|| "N".to_owned(), short_name);
        return Err(LocalError::NoLog { path: layout.log(&stem(how, &member)) });
    }
    let mut reader = Reader { how, layout, offsets: BTreeMap::new() };
    loop {
        match reader.print_new_lines(out) {
            Ok(()) if how.follow => tokio::time::sleep(POLL_INTERVAL).await,
            Err(LocalError::File { source, .. }) if source.kind() == io::ErrorKind::BrokenPipe => {
                return Ok(());
            }
            ended => return ended,
        }
    }
}

/// The name of a member's selected log, without `.log`.
fn stem(how: &Logs, member: &str) -> String {
    match (how.runner, how.app) {
        (true, _) => "outrigger-local".to_owned(),
        (false, true) => format!("{}-{member}-app", how.target.name),
        (false, false) => format!("{}-{member}", how.target.name),
    }
}

/// A pod's name without the cluster's.
fn short_name(pod: PodId) -> String {
    pod.pool.suffix().map_or_else(|| pod.to_string(), |pool| format!("{pool}-{pod}"))
}

/// The selected logs that exist, each with the prefix of its lines.
fn files(how: &Logs, layout: &Layout) -> Vec<(PathBuf, String)> {
    let stem = |pod: PodId| stem(how, &short_name(pod));
    let mut files: Vec<_> = if how.runner || how.ordinal.is_some() {
        vec![(layout.log(&stem(how.ordinal.unwrap_or(PodId::main(0)))), String::new())]
    } else {
        PerPool::voters(u8::MAX, 1)
            .pods()
            .map(stem)
            .map(|stem| (layout.log(&stem), format!("[{stem}] ")))
            .collect()
    };
    files.retain(|(path, _)| path.exists());
    files
}

struct Reader<'a> {
    how: &'a Logs,
    layout: &'a Layout,
    /// How much of each file has been printed.
    offsets: BTreeMap<PathBuf, u64>,
}

impl Reader<'_> {
    fn print_new_lines(&mut self, out: &mut impl Write) -> Result<(), LocalError> {
        // `--tail` limits the history only: a member that is added later is printed from its first line.
        let tail = self.how.tail.filter(|_| self.offsets.is_empty());
        for (path, prefix) in files(self.how, self.layout) {
            let mut print = |line: &[u8]| out.write_all(&[prefix.as_bytes(), line].concat());
            let mut kept = VecDeque::new();
            let read = self.read(&path, |line| {
                let Some(tail) = tail else { return print(&line) };
                kept.push_back(line);
                if kept.len() > tail {
                    kept.pop_front();
                }
                Ok(())
            });
            read.and_then(|()| kept.iter().try_for_each(|line| print(line)))
                .map_err(|source| LocalError::File { what: "print", path, source })?;
        }
        Ok(())
    }

    /// Passes on each line that has not been read yet.
    fn read(&mut self, path: &Path, mut take: impl FnMut(Vec<u8>) -> io::Result<()>) -> io::Result<()> {
        let mut file = File::open(path)?;
        let offset = self.offsets.entry(path.to_owned()).or_default();
        if file.metadata()?.len() < *offset {
            // The file was truncated or replaced.
            *offset = 0;
        }
        file.seek(SeekFrom::Start(*offset))?;
        let mut file = BufReader::new(file);
        loop {
            let mut line = Vec::new();
            let length = file.read_until(b'\n', &mut line)?;
            if !line.ends_with(b"\n") {
                // While following, the rest of the line may still be written.
                if length == 0 || self.how.follow {
                    return Ok(());
                }
                line.push(b'\n');
            }
            *offset += length as u64;
            take(line)?;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use clap::Parser as _;

    use super::*;
    use crate::args::{Args, Command};

    fn parse(flags: &str) -> Logs {
        let args = Args::parse_from(format!("outrigger-local logs a {flags}").split_whitespace());
        let Command::Logs(how) = args.command else { panic!("{flags}") };
        how
    }

    #[tokio::test]
    async fn flags_select_the_logs() {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout::create(directory.path()).unwrap();
        for (log, text) in
            [("a-2", "one\ntwo"), ("a-10", "ten\n"), ("a-2-app", "app\n"), ("outrigger-local", "own\n")]
        {
            fs::write(layout.log(log), text).unwrap();
        }
        for (flags, expected) in [
            ("", "[a-2] one\n[a-2] two\n[a-10] ten\n"),
            ("--tail 1", "[a-2] two\n[a-10] ten\n"),
            ("2", "one\ntwo\n"),
            ("--app", "[a-2-app] app\n"),
            ("--runner", "own\n"),
        ] {
            let mut out = Vec::new();
            print(&parse(flags), &layout, &mut out).await.unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), expected, "{flags}");
        }
        let error = print(&parse("10 --app"), &layout, &mut Vec::new()).await.unwrap_err();
        assert!(error.to_string().contains("a-10-app.log"), "{error}");
    }

    #[test]
    fn following_prints_whole_lines_once_and_finds_new_and_truncated_files() {
        let directory = tempfile::tempdir().unwrap();
        let (layout, how) = (Layout::create(directory.path()).unwrap(), parse("--follow --tail 0"));
        let mut reader = Reader { how: &how, layout: &layout, offsets: BTreeMap::new() };
        for (log, content, expected) in [
            ("a-0", "old\nha", ""),
            ("a-0", "old\nhalf\n", "[a-0] half\n"),
            ("a-1", "new\n", "[a-1] new\n"),
            ("a-0", "cut\n", "[a-0] cut\n"),
        ] {
            fs::write(layout.log(log), content).unwrap();
            let mut out = Vec::new();
            reader.print_new_lines(&mut out).unwrap();
            assert_eq!(String::from_utf8(out).unwrap(), expected);
        }
    }
}
