#!/usr/bin/env python3
"""Builds the static program, and packs one archive for each architecture.

dist.py DIRECTORY [ARCHITECTURE...]

The libraries are Debian's. They are unpacked below DIRECTORY with an apt state
of its own, which needs no root and leaves the machine's packages alone. The
compiler is always that of fetch-gcc.
"""

from __future__ import annotations

import hashlib
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

SOURCE = Path(__file__).resolve().parent.parent
CPUS = {"amd64": "x86_64", "arm64": "aarch64"}

# Each linked library's package, and the package that holds its copyright file.
LIBRARIES = {
    "libc6-dev": "libc6-dev", "libarchive-dev": "libarchive-dev", "libcrypt-dev": "libcrypt1",
    "libfuse3-dev": "libfuse3-dev", "libjson-c-dev": "libjson-c5", "liblmdb-dev": "liblmdb-dev",
    "libnghttp2-dev": "libnghttp2-dev", "libprotobuf-c-dev": "libprotobuf-c-dev", "libssl-dev": "libssl-dev",
    "libuv1-dev": "libuv1-dev", "libyaml-dev": "libyaml-dev", "zlib1g-dev": "zlib1g-dev",
}
PACKAGES = sorted({*LIBRARIES, *LIBRARIES.values(), "linux-libc-dev"})
# The web page's libraries are the same for all architectures, so the machine's own are compiled in.
PAGE_LIBRARIES = ["libjs-codemirror", "node-js-yaml", "node-diff"]
COMMON_LICENSES = Path("/usr/share/common-licenses")


def run(*words: str | Path, cwd: Path | None = None) -> str:
    """Runs a command and returns its output. A failure ends the program."""
    done = subprocess.run(words, cwd=cwd, text=True, stdout=subprocess.PIPE, check=False)
    if done.returncode != 0:
        sys.exit(f"{done.stdout}dist: this command failed: {shlex.join(map(str, words))}")
    return done.stdout


def write_manual(tree: Path, program: Path) -> None:
    """Writes the archive's documents. cmd/local/manual.c installs them from beside the program."""
    for folder in "docs", "examples":
        shutil.copytree(SOURCE / folder, tree / folder, ignore=shutil.ignore_patterns("__pycache__"))
    for page in "README.md", "CHANGELOG.md":
        shutil.copyfile(SOURCE / page, tree / page)
    shutil.copyfile(SOURCE / "packaging/debian/copyright", tree / "COPYRIGHT")
    for page in "keelfs.1", "keelfs-server.8":
        section = tree / f"man/man{page[-1]}"
        section.mkdir(parents=True)
        (section / page).write_text(run(sys.executable, SOURCE / "packaging/man.py", program, page))


class Target:
    """The build for one architecture."""

    def __init__(self, top: Path, architecture: str) -> None:
        self.architecture = architecture
        self.cpu = CPUS[architecture]
        self.triplet = f"{self.cpu}-linux-gnu"
        self.place = top / architecture
        self.sysroot = self.place / "sysroot"
        self.debs = self.place / "debs"
        self.build = self.place / "build"
        self.tools = Path(run(SOURCE / "packaging/fetch-gcc", self.cpu).strip())
        self.compiler_version = run(self.tools / "gcc", "--version").splitlines()[0]

    def apt_get(self, *words: str) -> str:
        """Runs apt-get with the machine's sources, for this architecture."""
        state = self.place / "apt"
        (state / "lists/partial").mkdir(parents=True, exist_ok=True)
        (state / "status").touch()
        options = {"APT::Architecture": self.architecture, "APT::Architectures": self.architecture,
                   "Dir::State": state, "Dir::State::status": state / "status", "Dir::Cache": state,
                   "Dir::Log": state, "APT::Sandbox::User": "root"}
        return run("apt-get", "-qq", *(f"-o{name}={value}" for name, value in options.items()), *words,
                   cwd=self.debs)

    def fetch_libraries(self) -> None:
        """Brings the libraries up to date. If one or the compiler has changed, the program is built again."""
        self.debs.mkdir(parents=True, exist_ok=True)
        self.apt_get("update")
        stamp = self.sysroot / "versions"
        versions = self.apt_get("install", "--print-uris", "--no-install-recommends", *PACKAGES)
        versions += self.compiler_version
        if stamp.exists() and stamp.read_text() == versions:
            return
        for directory in self.debs, self.sysroot, self.build:
            shutil.rmtree(directory, ignore_errors=True)
        self.debs.mkdir()
        self.apt_get("download", *PACKAGES)
        for deb in self.debs.glob("*.deb"):
            run("dpkg-deb", "--extract", deb, self.sysroot)
        # Without the links to shared libraries, the linker can only choose static ones.
        for link in (self.sysroot / "usr/lib" / self.triplet).glob("*.so"):
            link.unlink()
        stamp.write_text(versions)

    def cross_file(self) -> str:
        """Describes the compiler and the libraries to meson."""
        libraries = self.sysroot / "usr/lib" / self.triplet
        compiler = ["ccache"] * (shutil.which("ccache") is not None) + [str(self.tools / "gcc")]
        # A cross compiler would prefer the C library of Debian's cross packages to the sysroot's.
        common = [f"--sysroot={self.sysroot}", f"-B{libraries}"]
        includes = [f"-isystem{self.sysroot}/usr/include/{folder}" for folder in (self.triplet, "")]
        return f"""[binaries]
c = {compiler}
ar = '{self.tools}/gcc-ar'
strip = '{self.tools}/strip'
pkgconfig = 'pkg-config'
[built-in options]
c_args = {[*common, *includes, "-ffunction-sections", "-fstack-clash-protection"]}
c_link_args = {[*common, f"-L{libraries}", "-static-pie"]}
[properties]
needs_exe_wrapper = true
sys_root = '{self.sysroot}'
pkg_config_libdir = '{libraries}/pkgconfig'
[host_machine]
system = 'linux'
cpu_family = '{self.cpu}'
cpu = '{self.cpu}'
endian = 'little'
"""

    def compile(self) -> Path:
        """Returns the program."""
        if not (self.build / "build.ninja").exists():
            shutil.rmtree(self.build, ignore_errors=True)
            (self.place / "cross.ini").write_text(self.cross_file())
            run("meson", "setup", self.build, SOURCE, "--cross-file", self.place / "cross.ini", "-Doptimization=2",
                "-Ddebug=false", "-Db_lto=true", "-Dprefer_static=true", "-Dtests=false")
        run("ninja", "-C", self.build, "--quiet", "cmd/keelfs")
        return self.build / "cmd/keelfs"

    def launcher(self, program: Path) -> Path:
        """Returns a script that runs the program on this machine."""
        emulator = "" if self.cpu == platform.machine() else f"qemu-{self.cpu} "
        script = self.place / "keelfs"
        script.write_text(f'#!/bin/sh\nexec {emulator}{shlex.quote(str(program))} "$@"\n')
        script.chmod(0o755)
        return script

    def write_notices(self, to: Path) -> None:
        """Lists the linked libraries with their sources, and copies their licenses."""
        to.mkdir()
        lines = ["keelfs is statically linked with the libraries of these Debian source packages.",
                 "'apt-get source NAME=VERSION' fetches one. NAME.copyright has its notices and license;",
                 "the files that those cite from /usr/share/common-licenses are in this directory too.", ""]
        notices = {}
        for package, documented in LIBRARIES.items():
            source = run("dpkg-deb", "--show", "--showformat=${source:Package}=${source:Version}",
                         next(self.debs.glob(f"{package}_*.deb")))
            notices[source] = self.sysroot / "usr/share/doc" / documented / "copyright"
        (version, major), = re.findall(r"\(Debian ((\d+)\S*)\)", self.compiler_version)  # for libgcc
        notices[f"gcc-{major}={version}"] = self.tools.parent / f"usr/share/doc/gcc-{major}-base/copyright"
        for package in PAGE_LIBRARIES:
            source = run("dpkg-query", "--show", "--showformat=${source:Package}=${source:Version}", package)
            notices[source] = Path("/usr/share/doc", package, "copyright")
        for source, notice in sorted(notices.items()):
            lines.append(source)
            text = notice.read_bytes()
            (to / (source.partition("=")[0] + ".copyright")).write_bytes(text)
            for common in COMMON_LICENSES.iterdir():
                if bytes(common) in text:
                    shutil.copyfile(common, to / common.name)
        (to / "README").write_text("\n".join(lines) + "\n")

    def pack(self, built: Path) -> Path:
        """Returns the archive."""
        launcher = self.launcher(built)
        name = f"keelfs-{run(launcher, 'version').split()[2]}-linux-{self.architecture}"
        tree = self.place / "archive" / name
        shutil.rmtree(tree.parent, ignore_errors=True)
        write_manual(tree, launcher)
        run(self.tools / "strip", "-o", tree / "keelfs", built)
        self.write_notices(tree / "notices")
        archive = self.place.parent / f"{name}.tar.gz"
        when = os.environ.get("SOURCE_DATE_EPOCH") or source_time()
        run("tar", "--create", "--gzip", "--sort=name", "--owner=0", "--group=0", "--numeric-owner",
            "--mode=u=rwX,go=rX", f"--mtime=@{when}", "--file", archive, name, cwd=tree.parent)
        return archive


def source_time() -> str:
    """The time of the last commit, which the files of a source archive have too."""
    if (SOURCE / ".git").exists():
        return run("git", "log", "-1", "--format=%ct", cwd=SOURCE).strip()
    return str(int((SOURCE / "meson.build").stat().st_mtime))


def main() -> None:
    """Builds the archives, and lists their checksums in SHA256SUMS."""
    top = Path(sys.argv[1]).resolve()
    architectures = sys.argv[2:] or list(CPUS)
    if not set(architectures) <= set(CPUS):
        sys.exit(f"dist: the architectures are {' and '.join(CPUS)}")
    for old in *top.glob("keelfs-*.tar.gz"), *top.glob("SHA256SUMS"):
        old.unlink()
    sums = ""
    for architecture in architectures:
        print(f"==> building the static program for {architecture}", flush=True)
        target = Target(top, architecture)
        target.fetch_libraries()
        archive = target.pack(target.compile())
        sums += f"{hashlib.sha256(archive.read_bytes()).hexdigest()}  {archive.name}\n"
        print(archive, flush=True)
    (top / "SHA256SUMS").write_text(sums)


if __name__ == "__main__":
    main()
