//! Another cluster and Docker are used only when an option asks for them.

use std::fs;

use anyhow::{Result, ensure};

use crate::sandbox::{AMBIENT, Sandbox};

fn sandbox() -> Result<Sandbox> {
    let sandbox = Sandbox::new()?;
    sandbox.stub_cluster()?;
    // Only the kubectl on the user's PATH reports the content of its kubeconfig.
    let kubectl = r#"if [ "$1" = config ]; then echo "only $4"; else cat "$KUBECONFIG" >&2; fi"#;
    sandbox.stub("kubectl", kubectl)?;
    Ok(sandbox)
}

#[test]
fn e2e_uses_the_test_cluster_although_kubeconfig_is_exported() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.remove("kubectl")?;
    sandbox.remove("helm")?;
    let run = sandbox.run("PROFILE=dev bash tests/e2e.sh roll")?;
    ensure!(run.succeeded, "{}", run.output);
    for prefix in ["clusterctl up", "helm upgrade", "enter", "clusterctl down"] {
        assert_eq!(run.calls_of(prefix).len(), 1, "{prefix}");
    }
    ensure!(run.calls.iter().all(|call| call.leaks().is_empty()), "{:?}", run.calls);
    Ok(())
}

#[test]
fn e2e_gives_every_program_a_kubeconfig_with_only_the_named_context() -> Result<()> {
    let sandbox = sandbox()?;
    for flags in ["--context staging roll", "roll --context=staging"] {
        let run = sandbox.run(&format!("make e2e PROFILE=dev E2E_FLAGS='{flags}'"))?;
        ensure!(run.succeeded && run.output.contains("only staging"), "{}", run.output);
        let export = run.calls_of("kubectl config view --context staging --minify");
        ensure!(export[0].variable("KUBECONFIG").ends_with(AMBIENT));
        let scenarios = run.calls_of("outrigger-e2e --plugin")[0];
        ensure!(scenarios.line.ends_with("kubectl-outrigger roll"), "{}", scenarios.line);
        let kubeconfig = scenarios.variable("KUBECONFIG");
        ensure!(!fs::exists(kubeconfig)?, "the credentials stay in {kubeconfig}");
        for prefix in ["kubectl create", "kubectl apply", "kubectl label", "helm", "outrigger-e2e --plugin"] {
            let call = run.calls_of(prefix)[0];
            assert_eq!((call.variable("KUBECONFIG"), call.leaks()), (kubeconfig, vec!["KUBECONFIG"]));
        }
        ensure!(run.calls_of("clusterctl").is_empty());
    }
    Ok(())
}

#[test]
fn e2e_refuses_a_context_that_is_empty_exported_or_given_to_ci() -> Result<()> {
    let sandbox = sandbox()?;
    for line in [
        "bash tests/e2e.sh --context",
        "bash tests/e2e.sh --context= roll",
        "E2E_FLAGS='--context staging' make e2e",
        "make ci-full STAGES=e2e E2E_FLAGS='--context staging'",
    ] {
        let run = sandbox.run(line)?;
        ensure!(!run.succeeded && run.output.contains("e2e: --context"), "{line}: {}", run.output);
        ensure!(run.calls_of("kubectl").is_empty() && run.calls_of("helm").is_empty(), "{line}");
    }
    Ok(())
}

#[test]
fn e2e_stops_at_an_unknown_context() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.stub("kubectl", "exit 1")?;
    let run = sandbox.run("bash tests/e2e.sh --context typo")?;
    ensure!(!run.succeeded && run.output.contains("typo") && run.calls.len() == 1, "{}", run.output);
    Ok(())
}

#[test]
fn e2e_loads_and_passes_the_previous_release() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.stub("../checkout/target/debug/outrigger-e2e", "echo 'from-release about'")?;
    sandbox.stub("busybox", "")?;
    let run = sandbox.run("PROFILE=dev bash tests/e2e.sh from-release")?;
    ensure!(run.succeeded, "{}", run.output);
    let commit = "1869c9be";
    let push = format!("buildah --storage-driver vfs push --quiet outrigger:released-{commit} ");
    assert_eq!(run.calls_of(&push).len(), 1);
    ensure!(run.calls_of("clusterctl load")[0].line.contains(&format!("images/released-{commit}/")));
    let flag = format!("--released {commit}=release-{commit}/src/charts/outrigger");
    ensure!(run.calls_of("outrigger-e2e --plugin")[0].line.contains(&flag));
    Ok(())
}

#[test]
fn images_need_buildah_unless_docker_is_asked_for() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.remove("buildah")?;
    sandbox.stub("../checkout/tests/release.sh", "")?;
    sandbox.stub("docker", r#"if [ "$1" = save ]; then touch "$3"; fi"#)?;
    sandbox.stub("du", "")?;
    for target in ["images", "dist PARTS=images"] {
        let run = sandbox.run(&format!("DOCKER=1 make {target}"))?;
        ensure!(!run.succeeded && run.output.contains("DOCKER=1"), "{}", run.output);
        ensure!(run.calls_of("docker").is_empty());

        let run = sandbox.run(&format!("make {target} DOCKER=1 REGISTRY=registry.invalid"))?;
        ensure!(run.succeeded, "{}", run.output);
        ensure!(run.calls_of("docker build")[0].variable("DOCKER_HOST").ends_with(AMBIENT));
        ensure!(run.calls_of("docker push").is_empty());
    }
    Ok(())
}

#[test]
fn deploy_names_its_context_and_passes_the_commit() -> Result<()> {
    let sandbox = sandbox()?;
    fs::create_dir(sandbox.path("checkout/.git"))?;
    sandbox.stub("git", "echo 0123abcd")?;
    let run = sandbox.run("make deploy CONTEXT=kind-test")?;
    ensure!(run.succeeded, "{}", run.output);
    assert_eq!(run.calls_of("kubectl --context kind-test ").len(), run.calls_of("kubectl").len());
    let helm = run.calls_of("helm upgrade")[0];
    ensure!(
        helm.line.contains("--kube-context kind-test ") && helm.variable("KUBECONFIG").ends_with(AMBIENT)
    );
    assert_eq!(helm.variable("HELM_KUBEAPISERVER"), "");
    ensure!(run.calls_of("docker buildx build ")[0].line.contains("--build-arg OUTRIGGER_COMMIT=0123abcd "));
    Ok(())
}

#[test]
fn deploy_optimizes_unless_it_is_asked_to_be_quick() -> Result<()> {
    let sandbox = sandbox()?;
    for (variable, argument) in [("", "QUICK= "), ("QUICK=0", "QUICK= "), ("QUICK=1", "QUICK=1 ")] {
        let run = sandbox.run(&format!("make deploy CONTEXT=kind-test {variable}"))?;
        ensure!(run.succeeded, "{}", run.output);
        ensure!(run.calls_of("docker buildx build ")[0].line.contains(argument), "{variable}");
    }
    let run = sandbox.run("make deploy CONTEXT=kind-test QUICK=no")?;
    ensure!(!run.succeeded && run.output.contains("invalid QUICK \"no\""), "{}", run.output);
    ensure!(run.calls_of("docker").is_empty());
    Ok(())
}

#[test]
fn deploy_builds_the_plugin_only_if_this_machine_can_run_it() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.stub("uname", "echo Linux x86_64")?;
    for (nodes, programs, builds) in [
        ("amd64", "outrigger outrigger-operator kubectl-outrigger", 3),
        ("arm64", "outrigger outrigger-operator", 2),
    ] {
        // Output from `kubectl create` would get SIGPIPE whenever the stub of `kubectl apply` has exited first.
        sandbox.stub("kubectl", &format!("[ $4 != nodes ] || echo {nodes}"))?;
        let run = sandbox.run("make deploy CONTEXT=kind-test")?;
        ensure!(run.succeeded && run.output.contains("==> Installing the operator"), "{}", run.output);
        let calls = run.calls_of("docker buildx build ");
        assert_eq!(calls.len(), builds);
        ensure!(calls.iter().all(|call| call.line.contains(&format!("PROGRAMS={programs} --"))), "{calls:?}");
    }
    Ok(())
}

#[test]
fn deploy_checks_helm_and_buildx_before_it_builds() -> Result<()> {
    let sandbox = sandbox()?;
    sandbox.stub("docker", "[ \"$1\" != buildx ]")?;
    for (helm, error) in [
        ("v3.9.4", "3.16 or later"),
        ("v3.15.4+gfa9efb0", "3.16 or later"),
        ("v3.16.0", "no buildx"),
        ("v4.0.0", "no buildx"),
    ] {
        sandbox.stub("helm", &format!("echo {helm}"))?;
        let run = sandbox.run("make deploy CONTEXT=kind-test")?;
        ensure!(!run.succeeded && run.output.contains(error), "{helm}: {}", run.output);
        ensure!(run.calls_of("docker buildx build ").is_empty());
    }
    Ok(())
}

#[test]
fn exported_stages_cannot_deploy_to_the_users_cluster() -> Result<()> {
    let run = sandbox()?.run("STAGES=deploy CONTEXT=staging REGISTRY=registry.invalid make ci-full")?;
    ensure!(!run.calls.is_empty() && run.calls.iter().all(|call| call.leaks().is_empty()), "{:?}", run.calls);
    Ok(())
}
