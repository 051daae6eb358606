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
# These parts decide whether a commit is ready. The others run only if they are named.
DECIDING = ("run", "ci", "upgrade", *DEBIANS, "archives", "catalogue", "sanitize", "threads", "linux-5.10")
# A program chooses one of these parts with "release=" in its declaration.
CHOSEN_PARTS = ("upgrade", "archives", "kubernetes")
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
    def build_for(build, kinds):
        """Only the programs that run are built, so the unit tests are compiled once, with sanitizers."""
        directory = directory_of(build)
        needed = run.targets_of(run.declared(directory, [], lambda found: found & kinds))
        needed |= run.untested_targets(directory) if "tree" in kinds else set()
        return run.build_job("build in " + build, directory, needed, None)

    builds = {"build": build_for("build", {"real", "slow", "tree"}), "build-asan": build_for("build-asan", {"real", "fast"}),
              "build-tsan": build_for("build-tsan", {"load"})}

    def suite(build, mode, *kinds):
        directory = directory_of(build)
        tests = run.declared(directory, [], lambda found: found & set(kinds) and (mode == "soak" or "soak" not in found))
        env = {**(LONG_ENV if mode == "soak" else run.TEST_ENV), "SEED": str(run.FIXED_SEED)}
        targets = run.introspect(directory, "targets")
        return [with_sources(run.with_env(run.test_job(test, directory, builds[build], mode), env), test, targets)
                for test in tests]

    def names(*suites):
        return [test["name"] for test in run.declared(directory_of("build"), [], lambda found: found & set(suites))]

    soak = {job.name: job for job in suite("build", "soak", "real", "slow") + suite("build-asan", "soak", "fast")}

    def take(part):
        """Removes the programs from the soak that have chosen another part."""
        return [soak.pop(name) for name in names("release-" + part)]

    parts = {"run": [command("dev run", "tests/release/first-run"),
                     command("earlier releases", run.RELEASES, env={**run.COMMON_ENV, **run.SOAK_ENV})]}
    parts["ci"] = [*suite("build", "test", "real", "slow"), *suite("build-asan", "test", "fast"),
                   *source_checks(suite("build", "test", "tree"))]
    for part, release in DEBIANS.items():
        packages = command("packages for " + part, "tests/release/debian", release)
        parts[part] = [run.with_env(dataclasses.replace(with_full_workload(job), real=True, after=packages),
                                    {"KEELFS_DEBIAN": os.path.join(TOP, "build-try", release)})
                       for job in suite("build", "soak", "systemd")]
    parts.update({part: list(map(with_full_workload, take(part))) for part in CHOSEN_PARTS})
    parts["catalogue"] = [command("catalogue " + path.stem, "tests/catalogue/catalogue_test.py", "--entry", path.stem,
                                  env={**run.COMMON_ENV, **run.TEST_ENV, "KEELFS": "build/cmd/keelfs", "KEELFS_SOAK": "1"},
                                  real=True, online=True, after=builds["build"])
                          for path in sorted(pathlib.Path(TOP, "tests/catalogue/entries").glob("*.sh"))]
    parts["catalogue"] += take("catalogue")
    parts["timing"] = [with_full_workload(job, KEELFS_SLOW="1") for job in take("timing")]
    take("none")
    # This part checks no times, so only the programs that would starve others run alone.
    greedy = names("greedy")
    parts["soak"] = [dataclasses.replace(job, alone=name in greedy) for name, job in soak.items()]
    parts["sanitize"] = suite("build-asan", "sanitize", "real")
    parts["threads"] = suite("build-tsan", "sanitize", "load")
    for series in KERNELS:
        programs = {name: [program] for name, program in IN_GUESTS.items()}
        programs.update(ON_LINUX_6_12 if series == "6.12" else {})
        parts["linux-" + series] = [command("guest " + name, "tests/kernel/run", series, "env", "KEELFS=build/cmd/keelfs",
                                            "KEELFS_SLOW=8", "PYTHONPATH=tests", "/usr/bin/python3", *words,
                                            after=builds["build"])
                                    for name, words in programs.items()]
    testing = command("build on Debian testing", "tests/release/testing")
    parts["testing"] = [command("unit tests", *testing.command, "./dev", "test", "--unit", after=testing,
                                reads=inputs.TEST_PROGRAMS)]
    parts["uutils"] = [command(os.path.basename(name), *testing.command, *jobs.OWN_NETWORK, "env", "KEELFS_SLOW=4",
                               "KEELFS=/checkout/build/cmd/keelfs", "tests/real/%s_test.py" % name, *tests,
                               after=testing) for name, *tests in WITH_UUTILS]
    require_only(parts["debian-12"], names("release-every-debian"))
    require_only(parts["sanitize"], names("quick", "sanitize"))
    for name in parts.keys() - DECIDING:
        require_only(parts[name], ())
    return parts


def files(directory):
    """Returns the job that builds what is published."""
    return command("files", "tests/release/files", directory, *DEBIANS.values())
