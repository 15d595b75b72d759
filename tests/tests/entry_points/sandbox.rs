//! A copy of the repository's scripts whose `PATH` has only harmless tools and stubs that record their calls.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::{env, fs};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

/// The name of the file that every poisoned variable points at.
pub(crate) const AMBIENT: &str = "ambient-setting";
/// The variables of a user who works with real clusters.
const POISONED: &str = "KUBECONFIG KUBERNETES_SERVICE_HOST KUBERNETES_MASTER HELM_KUBECONTEXT HELM_KUBEAPISERVER \
    HELM_KUBETOKEN HELM_DRIVER DOCKER_HOST DOCKER_CONTEXT CONTAINER_HOST CONTAINER_CONNECTION ETCDCTL_ENDPOINTS \
    ETCDCTL_USER ETCD_DATA_DIR OUTRIGGER_ENDPOINT OUTRIGGER_ADMIN_ENDPOINT OUTRIGGER_APP OUTRIGGER_DATA_DIR \
    OUTRIGGER_LOCAL_DATA_DIR OUTRIGGER_CLUSTER_SIZE OUTRIGGER_S3_BUCKET PATRONI_ETCD3_HOSTS PGHOSTADDR \
    AWS_ACCESS_KEY_ID AWS_SECRET_ACCESS_KEY AWS_PROFILE AWS_CONFIG_FILE AWS_SHARED_CREDENTIALS_FILE \
    AWS_WEB_IDENTITY_TOKEN_FILE AWS_CONTAINER_CREDENTIALS_FULL_URI";
/// When one of these is unset, programs use a default file, socket or address.
const WITHOUT_FALLBACK: [(&str, &str); 6] = [
    ("KUBECONFIG", "/dev/null"),
    ("DOCKER_HOST", "unix:///dev/null"),
    ("CONTAINER_HOST", "unix:///dev/null"),
    ("AWS_CONFIG_FILE", "/dev/null"),
    ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
    ("AWS_EC2_METADATA_DISABLED", "true"),
];
const TOOLS: &str = "awk basename bash cat chmod cp cut date dirname env find flock grep head ln make mkdir mktemp \
    mv nice realpath rm sed sh sha256sum sleep sort stat tail timeout touch tr uname wc xargs";
const STUBS: &str = "apt-get buildah busybox cargo cc docker git go helm id ip kind kubectl ldd micromamba objcopy \
    promtool python3 qemu-system-x86_64 rustc unshare ../checkout/target/debug/outrigger-e2e ../cache/clusterctl/clusterctl";
const COPIED: &str =
    "Makefile Cargo.toml .cargo .ci scripts tests charts examples/orders.yaml examples/postgres";

/// One call of a stub.
#[derive(Debug)]
pub(crate) struct Call {
    /// The program's name and its arguments.
    pub(crate) line: String,
    pub(crate) environment: BTreeMap<String, String>,
}

impl Call {
    /// Parses the command line followed by the output of `env`.
    pub(crate) fn parse(text: &str) -> Self {
        let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
        let variables = rest.lines().filter_map(|line| line.split_once('='));
        let environment = variables.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        Self { line: line.to_owned(), environment }
    }

    pub(crate) fn variable(&self, name: &str) -> &str {
        self.environment.get(name).map_or("", String::as_str)
    }

    /// The variables through which this call could reach something of the user's.
    pub(crate) fn leaks(&self) -> Vec<&'static str> {
        let poisoned = POISONED.split_whitespace().filter(|name| self.variable(name).contains(AMBIENT));
        let open = WITHOUT_FALLBACK.iter().filter(|(name, value)| self.variable(name) != *value);
        let mut leaks: Vec<&str> = poisoned.chain(open.map(|(name, _)| *name)).collect();
        leaks.sort_unstable();
        leaks.dedup();
        leaks
    }
}

/// A finished command.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) succeeded: bool,
    /// Standard output, then standard error.
    pub(crate) output: String,
    pub(crate) calls: Vec<Call>,
}

impl Run {
    /// The calls whose command line starts with `prefix`.
    pub(crate) fn calls_of(&self, prefix: &str) -> Vec<&Call> {
        self.calls.iter().filter(|call| call.line.starts_with(prefix)).collect()
    }
}

pub(crate) struct Sandbox(TempDir);

impl Sandbox {
    pub(crate) fn new() -> Result<Self> {
        let sandbox = Self(tempfile::tempdir()?);
        for directory in ["bin", "checkout/examples", "tmp"] {
            fs::create_dir_all(sandbox.path(directory))?;
        }
        let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        // A file that this process has written cannot be executed while another thread forks, so tar writes the scripts.
        let copy = "tar -c --exclude=target --exclude='*.rs' --exclude='*.gz' $1 | tar -x -C \"$2\"";
        let mut shell = Command::new("sh");
        shell.args(["-c", copy, "copy", COPIED]).arg(sandbox.path("checkout")).current_dir(repository);
        ensure!(shell.status()?.success(), "cannot copy the scripts");
        for tool in TOOLS.split_whitespace() {
            sandbox.allow(tool)?;
        }
        for name in STUBS.split_whitespace() {
            sandbox.stub(name, "")?;
        }
        fs::write(sandbox.path(AMBIENT), "")?;
        Ok(sandbox)
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Puts the real program on the `PATH`.
    pub(crate) fn allow(&self, name: &str) -> Result<()> {
        let path = env::var_os("PATH").context("PATH is unset")?;
        let real = env::split_paths(&path).map(|directory| directory.join(name)).find(|file| file.is_file());
        self.remove(name)?;
        Ok(symlink(real.with_context(|| format!("{name} is not on the PATH"))?, self.path("bin").join(name))?)
    }

    /// Takes a program off the `PATH`.
    pub(crate) fn remove(&self, name: &str) -> Result<()> {
        let file = self.path("bin").join(name);
        if file.symlink_metadata().is_ok() {
            fs::remove_file(file)?;
        }
        Ok(())
    }

    /// Makes `bin/NAME` record its call and then run the shell commands `body`.
    pub(crate) fn stub(&self, name: &str, body: &str) -> Result<()> {
        self.remove(name)?;
        let record =
            format!("printf '%s\\n%s\\0' \"${{0##*/}} $*\" \"$(env)\" >>'{}'", self.path("calls").display());
        let write = "mkdir -p \"${1%/*}\" && printf '#!/bin/sh\\n%s\\n%s\\n' \"$2\" \"$3\" >\"$1\" && chmod +x \"$1\"";
        let mut shell = Command::new("sh");
        shell.args(["-c", write, "write"]).arg(self.path("bin").join(name)).args([&record, body]);
        ensure!(shell.status()?.success(), "cannot write the stub {name}");
        Ok(())
    }

    pub(crate) fn poison(&self, command: &mut Command) {
        command.envs(POISONED.split_whitespace().map(|name| (name, self.path(AMBIENT))));
        command.env_remove("OUTRIGGER_TEST_ISOLATED");
    }

    pub(crate) fn run_python(&self, script: &str) -> Result<Run> {
        // The python3 on the PATH may be a shim that needs the real PATH.
        let python =
            Command::new("python3").args(["-c", "import sys; print(sys.executable, end='')"]).output()?;
        self.run(&format!("'{}' {script}", String::from_utf8(python.stdout)?))
    }

    /// Runs a shell command in the checkout, with poisoned variables.
    pub(crate) fn run(&self, line: &str) -> Result<Run> {
        fs::write(self.path("calls"), "")?;
        let mut command = Command::new(self.path("bin/timeout"));
        command.args(["60", "sh", "-c", line]).current_dir(self.path("checkout")).stdin(Stdio::null());
        let places = [("PATH", "bin"), ("HOME", "tmp"), ("TMPDIR", "tmp"), ("OUTRIGGER_CACHE", "cache")];
        command.env_clear().envs(places.map(|(name, directory)| (name, self.path(directory))));
        self.poison(&mut command);
        let done = command.output()?;
        let output = String::from_utf8_lossy(&[done.stdout, done.stderr].concat()).into_owned();
        ensure!(done.status.code() != Some(124), "{line} did not end: {output}");
        let calls = fs::read_to_string(self.path("calls"))?.split_terminator('\0').map(Call::parse).collect();
        Ok(Run { succeeded: done.status.success(), output, calls })
    }

    /// Stubs the scripts that build and start the test cluster, and the cluster's own commands.
    pub(crate) fn stub_cluster(&self) -> Result<()> {
        for script in ["deps.sh", "etcd/build.sh", "cluster/build.sh", "e2e/image.sh"] {
            self.stub(&format!("../checkout/tests/{script}"), "")?;
        }
        for name in ["kubectl", "helm"] {
            self.stub(&format!("../cache/cluster/bin/{name}"), "")?;
        }
        self.stub("../cache/cluster/bin/enter", "exec \"$@\"")?;
        self.stub("../checkout/tests/releases/build.sh", "echo \"release-$1\"")?;
        self.stub("objcopy", "touch \"$3\"")
    }
}
