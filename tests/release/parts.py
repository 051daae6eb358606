"""The parts of ./dev release, each a list of the runner's jobs. A job's `after` is the build that it needs."""

import dataclasses
import os
import pathlib

import inputs
import jobs
import run

TOP = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
DEBIANS = {"debian-12": "bookworm", "debian-13": "trixie"}
KERNELS = ("5.10", "6.1", "6.12", "newest")
IN_GUESTS = {"promises": "tests/kernel/promises_test.py", "splice": "tests/real/fs/splice_test.py"}
# Linux 6.12 drops a name whose lookup has failed, and 7.3 does not.
ON_LINUX_6_12 = {
    "late replay": ["tests/real/fs/late_workers_test.py", "a new directory survives the late replay of a rename"],
    "differential": ["tests/differential/differential.py", "--tap", "--calls", "500"]}
# Examples of the manual and the tests of ordinary tools, each with the names of its tests if not all of them run.
WITH_UUTILS = (["ops/manual/operations", "the answers and the daily tasks work"], ["fs/session"], ["fs/tools"], ["fs/past"],
               ["fs/manual"], ["fs/splice"])
# These programs of the soak form parts of their own.
SEPARATE = {"upgrade": ("real compat", "real mixed", "real stored_data"), "kubernetes": ("real chart", "real volumes"),
            "archives": ("real dist",)}
# These check the manual's time bounds, so their limits are not scaled. parts_test.py keeps the list complete.
TIMING = ["real " + name for name in (
    "busy_host", "cluster", "crashpoint", "deploy", "failover", "hops", "large", "lease", "links", "lock", "lock_cluster",
    "maint", "members", "mistakes", "pulse", "quorum", "remote", "remote_cache", "restart", "space", "stall", "start",
    "status", "status_faults", "stuck")] + [
    "etcd clean stop", "etcd rules of 3.6", "etcd slow watchers", "etcd vanished clients"]
# The part "soak" checks no times, so only the programs that would starve others run alone there.
ALONE = ("real confinement slow clients", "real hostile", "torture")
# With the same seed, the first program's work is the beginning of the second's.
CONTAINED = {"real differential": "real differential long",
             "real differential cached": "real differential with the kernel cache",
             "real differential processes": "real differential with several processes",
             "real differential plain keys": "real differential with plain keys"}
# The part "sanitize" runs these besides the quick tier's programs.
SANITIZED = {"etcd differential", "etcd json"} | {"real " + name for name in (
    "backup", "cold", "confinement mount memory", "deploy_files", "differential", "failed_saves", "given", "join",
    "lock_limits", "lone_program", "members", "past", "restore", "stored_data")}
# These start first, after the programs that have failed in this checkout.
OFTEN_FAILING = ("real crashpoint", "real differential long", "real page_race on two nodes", "real move", "real ui_changes",
                 "real confinement", "real late_saves", "real mmap_faults", "real recover", "real restart")
# These search or compare rates, which is left to ./dev soak.
SEARCHES = ("planted bugs", "real growth")
ON_EVERY_DEBIAN = ("package", "systemd")
# Moving targets, and a kernel between two others that are checked.
BY_NAME = ("linux-6.1", "linux-newest", "testing", "uutils")
LONG_ENV = {**run.TEST_ENV, "KEELFS_SOAK": "long"}


def command(name, *words, **more):
    return jobs.Job(name, list(words), TOP, run.BUILD_SECONDS, **more)


def with_full_workload(job, **env):
    return dataclasses.replace(job, env={**job.env, "KEELFS_SOAK": "timing", **env})


def require_only(part, names):
    for job in part:
        job.optional = job.name not in names


def with_sources(job, test, targets):
    """A program in C reads the sources that it is built from."""
    groups = [group for target in targets if target["id"] in test["depends"] for group in target["target_sources"]]
    sources = [os.path.relpath(path, TOP) for group in groups for path in group.get("sources", [])]
    return dataclasses.replace(job, reads=tuple(path for path in sources if inputs.matches(path, inputs.TEST_PROGRAMS)))


def source_checks(tree):
    """These walk through the tree. The linters take minutes and read no pages, so conflict markers have their own job."""
    lint, = [job for job in tree if job.name == "tidy lint"]
    markers = run.with_env(dataclasses.replace(lint, name="conflict markers"), {"KEELFS_LINT": "markers"})
    return [run.with_env(dataclasses.replace(lint, reads=inputs.TEST_PROGRAMS), {"KEELFS_LINT": "all"}),
            *(dataclasses.replace(job, reads=inputs.PAGES + inputs.TEST_PROGRAMS) for job in [markers, *tree] if job is not lint)]


def checks(directory_of=lambda build: os.path.join(TOP, build)):
    """Returns the jobs of each part. Those that mostly wait come first, so that the others fill the idle time."""
    def build_for(build, kinds, names=()):
        """Only the programs that run are built, so the unit tests are compiled once, with sanitizers."""
        directory = directory_of(build)
        needed = run.targets_of(run.declared(directory, names, lambda found: found & kinds))
        needed |= run.untested_targets(directory) if "tree" in kinds else set()
        return run.build_job("build in " + build, directory, needed, None)

    builds = {"build": build_for("build", {"real", "slow", "tree"}), "build-asan": build_for("build-asan", {"real", "fast"}),
              "build-tsan": build_for("build-tsan", {"real"}, run.UNDER_LOAD)}

    def suite(build, mode, *kinds, names=()):
        directory = directory_of(build)
        tests = run.declared(directory, names, lambda found: found & set(kinds) and (mode == "soak" or "soak" not in found))
        env = {**(LONG_ENV if mode == "soak" else run.TEST_ENV), "SEED": str(run.FIXED_SEED)}
        targets = run.introspect(directory, "targets")
        return [with_sources(run.with_env(run.test_job(test, directory, builds[build], mode), env), test, targets)
                for test in tests]

    soak = {job.name: job for job in suite("build", "soak", "real", "slow") + suite("build-asan", "soak", "fast")}
    parts = {"run": [command("dev run", "tests/release/first-run"),
                     command("earlier releases", run.RELEASES, env=run.SOAK_ENV)]}
    for part, release in DEBIANS.items():
        packages = command("packages for " + part, "tests/release/debian", release)
        parts[part] = [run.with_env(dataclasses.replace(with_full_workload(job), real=True, after=packages),
                                    {"KEELFS_DEBIAN": os.path.join(TOP, "build-try", release)})
                       for job in suite("build", "soak", "systemd")]
    parts.update({part: [with_full_workload(soak.pop(name)) for name in names] for part, names in SEPARATE.items()})
    del soak["real catalogue"]  # it has only three of the entries
    parts["catalogue"] = [command("catalogue " + path.stem, "tests/catalogue/catalogue_test.py", "--entry", path.stem,
                                  env={**run.COMMON_ENV, **run.TEST_ENV, "KEELFS": "build/cmd/keelfs", "KEELFS_SOAK": "1"},
                                  real=True, online=True, after=builds["build"])
                          for path in sorted(pathlib.Path(TOP, "tests/catalogue/entries").glob("*.sh"))]
    parts["catalogue"] += [soak.pop(name) for name in list(soak) if name.startswith("real catalogue of ")]
    parts["timing"] = [with_full_workload(soak.pop(name), KEELFS_SLOW="1") for name in TIMING]
    parts["soak"] = [dataclasses.replace(job, alone=name in ALONE)
                     for name, job in soak.items() if name not in (*SEARCHES, *CONTAINED)]
    parts["sanitize"] = suite("build-asan", "sanitize", "real")
    parts["threads"] = suite("build-tsan", "sanitize", "real", names=run.UNDER_LOAD)
    for series in KERNELS:
        programs = {name: [program] for name, program in IN_GUESTS.items()}
        programs.update(ON_LINUX_6_12 if series == "6.12" else {})
        parts["linux-" + series] = [command("guest " + name, "tests/kernel/run", series, "env", "KEELFS=build/cmd/keelfs",
                                            "KEELFS_SLOW=8", "/usr/bin/python3", *words, after=builds["build"])
                                    for name, words in programs.items()]
    testing = command("build on Debian testing", "tests/release/testing")
    parts["testing"] = [command("unit tests", *testing.command, "./dev", "test", "--unit", after=testing,
                                reads=inputs.TEST_PROGRAMS)]
    parts["uutils"] = [command(os.path.basename(name), *testing.command, *jobs.OWN_NETWORK, "env", "KEELFS_SLOW=4",
                               "KEELFS=/checkout/build/cmd/keelfs", "python3", "tests/real/%s_test.py" % name, *tests,
                               after=testing) for name, *tests in WITH_UUTILS]
    parts["sources"] = source_checks(suite("build", "test", "tree"))
    require_only(parts["debian-12"], ON_EVERY_DEBIAN)
    require_only(parts["sanitize"], run.QUICK | SANITIZED)
    for name in BY_NAME:
        require_only(parts[name], ())
    return parts


def files(directory):
    """Returns the job that builds what is published."""
    return command("files", "tests/release/files", directory, *DEBIANS.values())
