//! Finds out whether the network plugin enforces the NetworkPolicies of the client port, by connecting to it without being admitted.

use std::io::ErrorKind;
use std::net::IpAddr;
use std::time::Duration;

use futures::future::join_all;
use outrigger_resources::cluster::security::Enforcement;
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};

/// Most network plugins drop a denied packet, so the attempt times out. This allows for one retransmission.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// How often a closed port is tried again. Each attempt may delay a reconcile, and appear in the plugin's log.
const RETEST_AFTER: Duration = Duration::from_secs(60);

/// The result of the last test.
#[derive(Debug, Default)]
pub(crate) struct EnforcementTest {
    last: Option<Tested>,
}

#[derive(Debug)]
struct Tested {
    at: Instant,
    members: Vec<IpAddr>,
    /// The resource versions of the policies.
    policies: Vec<String>,
    result: Enforcement,
}

impl EnforcementTest {
    /// Returns `None` if nothing is known. `members` must have responded on their peer ports, or a lost node would pass for a policy.
    ///
    /// An open port is tried in each reconcile, because a plugin applies a new policy with a delay.
    pub(crate) async fn run(
        &mut self,
        members: Vec<IpAddr>,
        port: u16,
        policies: Vec<String>,
    ) -> Option<Enforcement> {
        let is_current = self.last.as_ref().is_some_and(|last| {
            last.result == Enforcement::Enforced
                && last.at.elapsed() < RETEST_AFTER
                && last.policies == policies
                && members.iter().all(|member| last.members.contains(member))
        });
        if !is_current && !members.is_empty() {
            let attempts = join_all(members.iter().map(|member| connect(*member, port))).await;
            if let Some(result) = judge(&attempts) {
                self.last = Some(Tested { at: Instant::now(), members, policies, result });
            }
        }
        self.last.as_ref().map(|last| last.result)
    }
}

fn judge(attempts: &[Enforcement]) -> Option<Enforcement> {
    if attempts.contains(&Enforcement::NotEnforced) {
        Some(Enforcement::NotEnforced)
    } else {
        (!attempts.contains(&Enforcement::Untested)).then_some(Enforcement::Enforced)
    }
}

async fn connect(member: IpAddr, port: u16) -> Enforcement {
    use ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, PermissionDenied};
    match timeout(TIMEOUT, TcpStream::connect((member, port))).await {
        Ok(Ok(_)) => Enforcement::NotEnforced,
        Err(_) => Enforcement::Enforced,
        Ok(Err(error))
            if [ConnectionRefused, HostUnreachable, NetworkUnreachable, PermissionDenied]
                .contains(&error.kind()) =>
        {
            Enforcement::Enforced
        }
        // The operator's own trouble, such as a lack of descriptors, proves nothing.
        Ok(Err(_)) => Enforcement::Untested,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    #[tokio::test]
    async fn one_open_port_is_a_leak_and_a_closed_one_is_tried_again_after_a_change() {
        let (member, socket) = (IpAddr::from([127, 0, 0, 1]), TcpSocket::new_v4().unwrap());
        socket.bind((member, 0).into()).unwrap();
        let port = socket.local_addr().unwrap().port();
        let mut test = EnforcementTest::default();
        let mut run = async |members: &[IpAddr], policy: &str| {
            test.run(members.to_vec(), port, vec![policy.to_owned()]).await
        };
        assert_eq!(run(&[], "1").await, None);
        assert_eq!(run(&[member], "1").await, Some(Enforcement::Enforced));
        let listener = socket.listen(8).unwrap();
        assert_eq!(run(&[member], "1").await, Some(Enforcement::Enforced), "the result is kept for a while");
        assert_eq!(run(&[member], "2").await, Some(Enforcement::NotEnforced));
        drop(listener);
        assert_eq!(run(&[], "2").await, Some(Enforcement::NotEnforced), "no member is no proof");
        assert_eq!(run(&[member], "2").await, Some(Enforcement::Enforced));
        assert_eq!(judge(&[Enforcement::Enforced, Enforcement::NotEnforced]), Some(Enforcement::NotEnforced));
        assert_eq!(judge(&[Enforcement::Enforced, Enforcement::Untested]), None);
    }
}
