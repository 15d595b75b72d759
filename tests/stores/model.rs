//! Random steps with a real member, archivers and S3 server. It covers what the plan's model leaves out: file contents, keys, `verify`, and
//! a store that fails. `HISTORIES=n` runs more seeds, and `OUTRIGGER_SEED=n` sets the first.

mod checks;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use outrigger_tests::archiver::{Backups, KEYS, reported};
use outrigger_tests::binaries;
use outrigger_tests::cluster::{Cluster, STEP};
use outrigger_tests::process::Process;
use outrigger_tests::releases::contents::current_revision;
use outrigger_tests::s3_server::{KEY, S3Server, SECRET};
use rand::rngs::StdRng;
use rand::seq::{IteratorRandom as _, SliceRandom as _};
use rand::{RngExt as _, SeedableRng as _};
use tempfile::TempDir;

type State = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug)]
enum Step {
    Archive,
    Backup,
    Base,
    KillArchiver,
    DoubleArchiver,
    RotateKey,
    RollBack,
    RefuseUploads,
    StallStore,
    ReplaceStore,
    DamageFile,
    DeleteSegment,
}

const STEPS: [Step; 12] = {
    use Step::*;
    [
        Archive,
        Backup,
        Base,
        KillArchiver,
        DoubleArchiver,
        RotateKey,
        RollBack,
        RefuseUploads,
        StallStore,
        ReplaceStore,
        DamageFile,
        DeleteSegment,
    ]
};

struct World {
    random: StdRng,
    archiver: Process,
    cluster: Cluster,
    s3: S3Server,
    backups: Backups,
    /// The keys at each revision. Revisions rise across rollbacks.
    states: BTreeMap<i64, State>,
    /// The revision that `latest` must reach.
    promised: i64,
    /// Whether the second key pair is in use.
    is_rotated: bool,
    met: BTreeSet<&'static str>,
    /// Replaced clusters keep their addresses, one of which the store has.
    retired: Vec<Cluster>,
    folder: TempDir,
}

async fn bootstrap(folder: &Path, flag: Option<String>) -> Result<Cluster> {
    let mut cluster = Cluster::prepare(&binaries::outrigger()?, folder, 1).await?;
    cluster.extra_flags = ["--found".to_owned()].into_iter().chain(flag).collect();
    cluster.spawn_all()?;
    cluster.until(0, "feature level 3", |status| status.level >= 3).await?;
    Ok(cluster)
}

impl World {
    async fn new(seed: u64) -> Result<Self> {
        let folder = tempfile::tempdir()?;
        let cluster = bootstrap(&folder.path().join("first"), None).await?;
        let (s3, mut backups) =
            (S3Server::start(&cluster.range, folder.path()).await?, Backups::of(&cluster, folder.path())?);
        s3.bucket("backups")?;
        backups.variables.remove("OUTRIGGER_FOLDER");
        backups.variables.extend([
            ("AWS_ACCESS_KEY_ID", KEY.to_owned()),
            ("AWS_SECRET_ACCESS_KEY", SECRET.to_owned()),
            ("OUTRIGGER_S3_ENDPOINT", s3.url.clone()),
            ("OUTRIGGER_S3_REGION", "eu-1".to_owned()),
            ("OUTRIGGER_S3_BUCKET", "backups".to_owned()),
            ("OUTRIGGER_S3_CA_FILE", s3.authority.display().to_string()),
            ("OUTRIGGER_ENCRYPT_TO", KEYS[0].0.to_owned()),
            // A rollback then needs no take-over.
            ("OUTRIGGER_KUBERNETES_ID", "k".to_owned()),
        ]);
        fs::write(folder.path().join("keys"), KEYS.map(|(_, private)| private).join("\n"))?;
        let (archiver, states, random) =
            (backups.archiver()?, [(1, State::new())].into(), StdRng::seed_from_u64(seed));
        backups.base().await?;
        Ok(Self {
            random,
            archiver,
            cluster,
            s3,
            backups,
            states,
            promised: 1,
            is_rotated: false,
            met: BTreeSet::new(),
            retired: Vec::new(),
            folder,
        })
    }

    fn revision(&self) -> i64 {
        self.states.keys().next_back().copied().unwrap_or_default()
    }

    async fn write(&mut self) -> Result<()> {
        let (mut state, revision) =
            (self.states.values().next_back().cloned().unwrap_or_default(), self.revision() + 1);
        let key = format!("k{}", self.random.random_range(0..6));
        if self.random.random_bool(0.3) && state.remove(&key).is_some() {
            self.backups.run(&format!("del {key}")).await?;
        } else {
            self.backups.run(&format!("put {key} {revision}")).await?;
            state.insert(key, revision.to_string());
        }
        self.states.insert(revision, state);
        Ok(())
    }

    /// Waits until the archive lists the last write.
    async fn archived(&mut self) -> Result<()> {
        self.promised = self.revision();
        let is_listed =
            async || self.listed().await?.contains(&self.promised).then_some(()).context("not listed");
        self.cluster.seen("the last write in the archive", is_listed).await
    }

    async fn base(&mut self) -> Result<()> {
        self.promised = self.revision();
        self.backups.base().await.map(drop)
    }

    async fn step(&mut self, step: Step) -> Result<()> {
        self.write().await?;
        match step {
            Step::Archive => self.archived().await?,
            Step::Backup => {
                self.promised = self.revision();
                self.backups
                    .run(&format!("backup save --scheduled --keep-last=1 --label={}", self.promised))
                    .await?;
            }
            Step::Base => self.base().await?,
            Step::KillArchiver => {
                self.archiver.kill()?;
                self.write().await?;
                self.archiver = self.backups.archiver()?;
            }
            Step::DoubleArchiver => {
                self.archiver.pause()?;
                let _second = self.backups.archiver()?;
                self.write().await?;
                self.archived().await?;
                self.archiver.resume()?;
            }
            Step::RotateKey => {
                self.archiver.terminate(STEP).await?;
                self.is_rotated ^= true;
                self.backups.variables.insert(
                    "OUTRIGGER_ENCRYPT_TO",
                    if self.is_rotated { KEYS[1].0 } else { KEYS[0].0 }.to_owned(),
                );
                self.archiver = self.backups.archiver()?;
                self.base().await?;
            }
            Step::RollBack => self.roll_back().await?,
            Step::RefuseUploads | Step::StallStore => self.outage(step).await?,
            Step::ReplaceStore => {
                self.archiver.terminate(STEP).await?;
                fs::remove_dir_all(self.s3.bucket("backups")?.join("shop"))?;
                self.archiver = self.backups.archiver()?;
                self.base().await?;
            }
            Step::DamageFile | Step::DeleteSegment => self.damage(step).await?,
        }
        self.check(true).await
    }

    async fn roll_back(&mut self) -> Result<()> {
        self.archiver.terminate(STEP).await?;
        self.cluster.kill(0)?;
        let revision =
            self.listed().await?.into_iter().choose(&mut self.random).context("nothing is listed")?;
        self.backups
            .run(&format!(
                "backup fetch --latest=shop/orders --identity=keys --to-revision={revision} out.db"
            ))
            .await?;
        let flag = format!("--restore-from={}", self.folder.path().join("out.db").display());
        let cluster = bootstrap(&self.folder.path().join(self.revision().to_string()), Some(flag)).await?;
        let state = self.states.get(&revision).context("an unknown revision")?.clone();
        self.states.insert(current_revision(cluster.member(0)?.address).await?, state);
        self.backups.variables.extend(Backups::of(&cluster, self.folder.path())?.variables);
        self.backups.variables.remove("OUTRIGGER_FOLDER");
        self.retired.push(std::mem::replace(&mut self.cluster, cluster));
        self.archiver = self.backups.archiver()?;
        self.base().await
    }

    /// The store fails while an upload is due, and no command may succeed meanwhile.
    async fn outage(&mut self, step: Step) -> Result<()> {
        self.archived().await?;
        let (bucket, away) = (self.s3.bucket("backups")?, self.folder.path().join("away"));
        let stalls = matches!(step, Step::StallStore);
        if stalls {
            self.s3.process.pause()?
        } else {
            fs::rename(&bucket, &away)?
        }
        self.write().await?;
        let commands = ["verify", "extract --prefix=", "save --label=a"]
            .map(|it| format!("backup {it} --connect-retry=0s"));
        let error = if stalls { "cannot reach the store" } else { "bucket" };
        try_join_all(commands.iter().map(|command| self.backups.refuses(command, error))).await?;
        reported(&self.cluster, |report| report.lag_millis > 5_500).await?;
        if stalls {
            self.s3.process.resume()?
        } else {
            fs::rename(&away, &bucket)?
        }
        self.archived().await
    }

    /// Damages or deletes a file for one check. Nothing in a store shows that its last segments are gone, so a later one is written first.
    async fn damage(&mut self, step: Step) -> Result<()> {
        self.archived().await?;
        let deletes = matches!(step, Step::DeleteSegment);
        let mut files =
            self.files(if deletes { &["log"] } else { &["log", "base", "requested", "history"] })?;
        files.shuffle(&mut self.random);
        let file = files.first().context("no file")?;
        self.write().await?;
        self.archived().await?;
        let intact = fs::read(file)?;
        let mut damaged = intact.clone();
        *damaged.iter_mut().choose(&mut self.random).context("an empty file")? ^= 1;
        if deletes {
            fs::remove_file(file)?
        } else {
            fs::write(file, damaged)?
        }
        self.check(false).await.with_context(|| file.display().to_string())?;
        Ok(fs::write(file, intact)?)
    }

    fn files(&self, kinds: &[&str]) -> Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for cluster in fs::read_dir(self.s3.bucket("backups")?.join("shop/orders"))?.flatten() {
            for kind in kinds {
                files.extend(fs::read_dir(cluster.path().join(kind))?.flatten().map(|file| file.path()));
            }
        }
        files.sort();
        Ok(files)
    }
}

async fn run(seed: u64) -> Result<BTreeSet<&'static str>> {
    let (mut world, mut steps, mut done) = (World::new(seed).await?, STEPS.repeat(2), Vec::new());
    steps.shuffle(&mut world.random);
    for step in steps {
        done.push(step);
        let result = world.step(step).await;
        result
            .with_context(|| format!("OUTRIGGER_SEED={seed}: {done:?}\n{}", world.archiver.log_tail(10)))?;
    }
    Ok(world.met)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn restores_equal_the_model_and_verify_predicts_them() -> Result<()> {
    let setting = |name, default: u64| std::env::var(name).map_or(Ok(default), |text| text.parse());
    let (first, count) = (setting("OUTRIGGER_SEED", 1)?, setting("HISTORIES", 3)?);
    let mut met = BTreeSet::new();
    // A seed mostly waits for uploads.
    for seeds in Vec::from_iter(first..first + count).chunks(3) {
        met.extend(try_join_all(seeds.iter().copied().map(run)).await?.into_iter().flatten());
    }
    ensure!(count < 3 || met.len() == checks::OUTCOMES, "the seeds have met only {met:?}");
    Ok(())
}
