//! `outrigger-local env` and `outrigger-local exec`: the variables with which `etcdctl` and `outrigger` reach a run without flags.

use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use outrigger_resources::certificates::OPERATOR;

use crate::errors::LocalError;
use crate::layout::Layout;
use crate::view::View;

/// The variables by name and value.
///
/// `outrigger` asks the leader, which alone knows the progress of every member; `etcdctl` gets every running member.
///
/// # Errors
/// No member runs at this moment.
pub fn variables(view: &View) -> Result<Vec<(&'static str, String)>, LocalError> {
    let running: Vec<_> = view.members.iter().filter(|member| member.process.is_some()).collect();
    let leader = view.status.leader.as_ref().map(|leader| leader.name.as_str());
    let asked = running.iter().find(|member| Some(member.name.as_str()) == leader).or(running.first());
    let Some(asked) = asked else {
        return Err(LocalError::NotUp {
            name: view.name.clone(),
            path: view.data_dir.clone().into(),
            hint: "its members are being started; try again in a moment".to_owned(),
        });
    };
    let endpoints: Vec<&str> = running.iter().map(|member| member.client.as_str()).collect();
    let certificates = Layout::new(view.data_dir.clone().into()).current_certificates();
    Ok(vec![
        ("ETCDCTL_ENDPOINTS", endpoints.join(",")),
        ("OUTRIGGER_ENDPOINT", asked.client.clone()),
        ("OUTRIGGER_PEER_TLS_DIR", certificates.display().to_string()),
        ("OUTRIGGER_PEER_TLS_NAME", OPERATOR.to_owned()),
    ])
}

/// The lines by which a shell sets the variables.
#[must_use]
pub fn exports(variables: &[(&'static str, String)]) -> String {
    let line = |(name, value): &(&str, String)| format!("export {name}={}", quoted(value));
    variables.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Quotes a word for a POSIX shell, if it needs quotes.
fn quoted(text: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"/._-:,".contains(&byte);
    if !text.is_empty() && text.bytes().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Replaces this process by `command`, with the variables set; returns only if that fails.
#[must_use]
pub fn become_command(command: &[String], variables: Vec<(&'static str, String)>) -> LocalError {
    let (program, arguments) = command.split_first().map_or(("", &[][..]), |(first, rest)| (first, rest));
    let source: io::Error = Command::new(program).args(arguments).envs(variables).exec();
    LocalError::File { what: "run", path: Path::new(program).to_owned(), source }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn view(leader: &str, running: &[bool]) -> View {
        let member = |(ordinal, runs): (usize, &bool)| {
            json!({
                "name": format!("orders-{ordinal}"), "client": format!("127.0.1.{}:2379", ordinal + 1),
                "process": runs.then_some(7), "restarts": 0, "log": "", "volume": "",
            })
        };
        let members: Vec<_> = running.iter().enumerate().map(member).collect();
        serde_json::from_value(json!({
            "name": "orders", "namespace": "default", "ageSeconds": 1, "replicas": running.len(),
            "status": {"leader": {"name": leader, "id": "a", "term": 1}},
            "members": members, "doing": "", "dns": "", "service": "", "dataDir": "/home/it's mine/orders",
        }))
        .unwrap()
    }

    #[test]
    fn the_leader_is_asked_if_it_runs_and_no_dead_member_is_named() {
        for (leader, running, asked, all) in [
            ("orders-1", [true, true], "127.0.1.2:2379", "127.0.1.1:2379,127.0.1.2:2379"),
            ("orders-1", [true, false], "127.0.1.1:2379", "127.0.1.1:2379"),
            ("", [false, true], "127.0.1.2:2379", "127.0.1.2:2379"),
        ] {
            let found = variables(&view(leader, &running)).unwrap();
            assert_eq!(found[0], ("ETCDCTL_ENDPOINTS", all.to_owned()));
            assert_eq!(found[1], ("OUTRIGGER_ENDPOINT", asked.to_owned()));
        }
        assert!(variables(&view("", &[false])).is_err());
    }

    #[test]
    fn a_shell_reads_the_values_as_they_are() {
        let found = variables(&view("orders-0", &[true])).unwrap();
        let script = format!("{}\nprintf %s \"$OUTRIGGER_PEER_TLS_DIR\"", exports(&found));
        let output = Command::new("sh").args(["-c", &script]).output().unwrap();
        assert_eq!(String::from_utf8(output.stdout).unwrap(), "/home/it's mine/orders/certificates/current");
    }
}
