"""Each library installs outside the checkout, from a built package and from a git URL, and runs its example."""

from __future__ import annotations

import os
import shutil
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest
from cluster import Member
from example import Program, assert_works
from processes import ROOT, run
from programs import CARGO_ENV, GO_MODULE, build_queue, build_shardmap

pytestmark = pytest.mark.packages

# Go asks no server about a path that ends in .git.
PUBLIC_REPOSITORY = "example.test/owner/outrigger.git"


@pytest.fixture(scope="session")
def repository(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A git repository with one commit: the working tree, without ignored files."""
    folder = tmp_path_factory.mktemp("repository")
    for name in run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"]).split("\0"):
        if (ROOT / name).is_file():
            (folder / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, folder / name, follow_symlinks=False)
    identity = ["-c", "user.name=test", "-c", "user.email=test@example.test", "-c", "commit.gpgsign=false"]
    for arguments in ["init", "--initial-branch=main"], ["add", "--all"], [*identity, "commit", "--message=snapshot"]:
        run(["git", *arguments], folder)
    return folder


@pytest.fixture(scope="session")
def without_protoc(tmp_path_factory: pytest.TempPathFactory) -> dict[str, str]:
    """An environment whose PATH has every program except protoc."""
    folder = tmp_path_factory.mktemp("bin")
    for directory in filter(Path.is_dir, map(Path, os.get_exec_path())):
        for program in directory.iterdir():
            if program.name != "protoc" and not (folder / program.name).is_symlink():
                (folder / program.name).symlink_to(program.absolute())
    assert shutil.which("protoc", path=folder) is None
    return {"PATH": str(folder), "PROTOC": str(folder / "protoc")}


@pytest.mark.parametrize("source", ["package", "git"])
def test_python(source: str, repository: Path, tmp_path: Path, member: Member) -> None:
    run([sys.executable, "-m", "venv", tmp_path / "venv"])
    python = tmp_path / "venv/bin/python"
    requirement = f"git+{repository.as_uri()}#subdirectory=sidecar/clients/python"
    if source == "package":
        # This builds the wheel from the sdist, so both must be complete.
        run([sys.executable, "-m", "build", "--outdir", tmp_path / "dist", repository / "sidecar/clients/python"], tmp_path)
        (wheel,) = (tmp_path / "dist").glob("*.whl")
        requirement = str(wheel)
    run([python, "-m", "pip", "install", "--constraint", ROOT / "tests/clients/application-python/requirements.txt", requirement], tmp_path)

    shown = run([python, "-m", "pip", "show", "--files", "outrigger-client"], tmp_path)
    assert "outrigger/py.typed" in shown and "LICENSE" in shown
    assert f"Version: {run([python, '-I', '-c', 'import outrigger; print(outrigger.__version__)'])}\n" in shown
    assert_works(Program("python", [python, "-I", shutil.copy(ROOT / "examples/counter/counter.py", tmp_path)]), member)


@pytest.mark.parametrize("source", ["package", "git"])
def test_go(source: str, repository: Path, tmp_path: Path, member: Member) -> None:
    # A module cache of its own keeps the test's versions out of the user's, which serves the dependencies.
    run(["go", "mod", "download"], ROOT / "examples/shardmap")
    proxies = f"file://{run(['go', 'env', 'GOMODCACHE'])}/cache/download,{run(['go', 'env', 'GOPROXY']).removesuffix(',direct')}"
    env = {"GOMODCACHE": str(tmp_path / "modules"), "GOPROXY": proxies, "GOSUMDB": "off"}
    if source == "package":
        publish_go_module(repository / "sidecar/clients/go", "v0.6.0", tmp_path / "proxy")
        env["GOPROXY"] = f"{(tmp_path / 'proxy').as_uri()},{proxies}"
        edit = f"-require={GO_MODULE}@v0.6.0"
    else:
        # git reads the public URL from the local repository, and may use no other protocol.
        url = "https://" + PUBLIC_REPOSITORY.removesuffix(".git")
        (tmp_path / "gitconfig").write_text(
            f'[url "{repository.as_uri()}"]\ninsteadOf = {url}\n[protocol]\nallow = never\n[protocol "file"]\nallow = always\n'
        )
        env |= {"GIT_CONFIG_GLOBAL": str(tmp_path / "gitconfig"), "GOPRIVATE": PUBLIC_REPOSITORY}
        edit = f"-replace={GO_MODULE}={PUBLIC_REPOSITORY}/sidecar/clients/go@main"
    program = build_shardmap(ROOT, tmp_path / "shardmap", edit, env)
    installed = Path(run(["go", "list", "-m", "-f", "{{.Dir}}", GO_MODULE], tmp_path / "shardmap", env))
    assert installed.is_relative_to(tmp_path / "modules") and (installed / "LICENSE").is_file()
    assert_works(program, member)


def publish_go_module(module: Path, version: str, proxy: Path) -> None:
    """Writes a module's files in the layout of a Go module proxy."""
    folder = proxy / GO_MODULE / "@v"
    folder.mkdir(parents=True)
    shutil.copy(module / "go.mod", folder / f"{version}.mod")
    (folder / f"{version}.info").write_text(f'{{"Version": "{version}"}}')
    with zipfile.ZipFile(folder / f"{version}.zip", "w") as archive:
        for file in filter(Path.is_file, module.rglob("*")):
            archive.write(file, f"{GO_MODULE}@{version}/{file.relative_to(module)}")


@pytest.mark.parametrize("source", ["package", "git"])
def test_rust(source: str, repository: Path, without_protoc: dict[str, str], tmp_path: Path, member: Member) -> None:
    dependency = f"git = '{repository.as_uri()}'"
    if source == "package":
        # Building the example verifies the package, and spares a second build of the dependencies with other features.
        run(["cargo", "package", "--no-verify", "--package=outrigger-client", "--target-dir", tmp_path / "target"], repository, {**CARGO_ENV, **without_protoc})
        (crate,) = (tmp_path / "target/package").glob("*.crate")
        with tarfile.open(crate) as archive:
            assert f"{crate.stem}/LICENSE" in archive.getnames()
        run(["tar", "--extract", "--touch", "--file", crate], tmp_path)
        dependency = f"path = '{tmp_path / crate.stem}'"
    assert_works(build_queue(ROOT, tmp_path / "queue", dependency, without_protoc), member)
