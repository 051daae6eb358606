#!/usr/bin/env python3
"""Build the container image from a keelfs program and this machine's Debian libraries.

The image's settings are those of the Containerfile's last stage. The same input gives the same bytes."""

import argparse
import gzip
import hashlib
import io
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any, BinaryIO

SOURCE = Path(__file__).resolve().parent.parent
MEDIA = "application/vnd.oci.image."
DATA = "var/lib/keelfs"
EMBEDDED = ["libarchive-dev", "libjs-codemirror", "node-js-yaml", "node-diff"]  # compiled into the program
# The OCI platforms of the Debian architectures that OCI names differently.
PLATFORMS = {"i386": {"architecture": "386"}, "ppc64el": {"architecture": "ppc64le"},
             "mips64el": {"architecture": "mips64le"}, "armhf": {"architecture": "arm", "variant": "v7"}}


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


def add(root: Path, name: str, content: bytes, mode: int = 0o644) -> None:
    path = root / name.lstrip("/")
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


def packages_of(libraries: list[str]) -> list[str]:
    """dpkg may list a file with or without /usr, so the pattern leaves that open."""
    patterns = ["*" + os.path.realpath(library).removeprefix("/usr") for library in libraries]
    return sorted(set(re.findall(r"^(\S+): /", output("dpkg-query", "--search", *patterns), re.M)))


def make_root(program: str, root: Path) -> None:
    linked = output("ldd", program)
    if "not found" in linked:
        sys.exit("%s needs libraries that are not installed:\n%s" % (program, linked))
    libraries = re.findall(r"(/\S+) \(0x", linked)
    add(root, "usr/bin/keelfs", b"", 0o755)
    output("strip", "--strip-debug", "-o", str(root / "usr/bin/keelfs"), program)
    (root / "usr/local/bin").mkdir(parents=True)
    for name in ("etcd", "etcdctl", "etcdutl"):  # where etcd's image has them
        (root / "usr/local/bin" / name).symlink_to("../../bin/keelfs")
    for library in libraries:
        add(root, library, Path(library).read_bytes(), 0o755)
    # For licences and vulnerability scanners.
    packages = [*packages_of(libraries), *EMBEDDED]
    add(root, "var/lib/dpkg/status", output("dpkg-query", "--status", *packages).encode())
    notices = [Path("/usr/share/doc", package.split(":")[0], "copyright") for package in packages]
    for path in (*notices, *Path("/usr/share/common-licenses").glob("*"), Path("/etc/os-release")):
        if path.exists():
            add(root, str(path), path.read_bytes())
    add(root, "usr/share/doc/keelfs/copyright", (SOURCE / "packaging/debian/copyright").read_bytes())
    add(root, "etc/passwd", b"root:x:0:0::/:/nonexistent\nnobody:x:65534:65534::/:/nonexistent\n")
    add(root, "etc/group", b"root:x:0:\nnogroup:x:65534:\n")
    add(root, "etc/nsswitch.conf", b"hosts: files dns\n")
    add(root, "etc/hosts", b"127.0.0.1 localhost\n::1 localhost\n")
    for name in ("cluster", "dev", "proc", "sys", "tmp", DATA):
        (root / name).mkdir(parents=True, exist_ok=True)
    # A new volume inherits this mode, so any --user can create its private data directory there.
    for name in ("tmp", DATA):
        (root / name).chmod(0o1777)


def settings() -> dict[str, Any]:
    config: dict[str, Any] = {}
    stage = (SOURCE / "Containerfile").read_text().split("\nFROM scratch\nCOPY --from=build /image /\n")[1]
    for word, rest in re.findall(r"^([^#\s]+) *(.*)$", stage, re.M):
        if word == "ENV":
            config.setdefault("Env", []).append(rest)
        elif word == "EXPOSE":
            config["ExposedPorts"] = {port + "/tcp": {} for port in rest.split()}
        elif word == "VOLUME":
            config["Volumes"] = {path: {} for path in json.loads(rest)}
        elif word == "WORKDIR":
            config["WorkingDir"] = rest
        elif word in ("ENTRYPOINT", "CMD"):
            config[word.capitalize()] = json.loads(rest)
        else:
            sys.exit("Containerfile: %s is not supported in the last stage; add it to packaging/image.py" % word)
    return config


def neutral(entry: tarfile.TarInfo) -> tarfile.TarInfo:
    entry.uid = entry.gid = entry.mtime = 0
    entry.uname = entry.gname = ""
    return entry


def pack(folder: Path, to: BinaryIO) -> None:
    with tarfile.open(fileobj=to, mode="w") as archive:
        for name in sorted(os.listdir(folder)):
            archive.add(folder / name, name, filter=neutral)


def digest(content: bytes) -> str:
    return "sha256:" + hashlib.sha256(content).hexdigest()


def blob(layout: Path, kind: str, content: bytes) -> dict[str, Any]:
    add(layout, "blobs/" + digest(content).replace(":", "/"), content)
    return {"mediaType": MEDIA + kind, "digest": digest(content), "size": len(content)}


def make_layout(root: Path, version: str, layout: Path) -> None:
    layer = io.BytesIO()
    pack(root, layer)
    architecture = output("dpkg", "--print-architecture").strip()
    platform = {"os": "linux", **PLATFORMS.get(architecture, {"architecture": architecture})}
    config = {**platform, "config": settings(), "rootfs": {"type": "layers", "diff_ids": [digest(layer.getvalue())]},
              "history": [{"created_by": "./dev image"}]}
    manifest = {"schemaVersion": 2, "mediaType": MEDIA + "manifest.v1+json",
                "config": blob(layout, "config.v1+json", json.dumps(config).encode()),
                "layers": [blob(layout, "layer.v1.tar+gzip", gzip.compress(layer.getvalue(), 6, mtime=0))]}
    entry = {**blob(layout, "manifest.v1+json", json.dumps(manifest).encode()), "platform": platform,
             "annotations": {"org.opencontainers.image.ref.name": "keelfs:" + version,
                             "io.containerd.image.name": "localhost/keelfs:" + version}}
    index = {"schemaVersion": 2, "mediaType": MEDIA + "index.v1+json", "manifests": [entry]}
    add(layout, "index.json", json.dumps(index).encode())
    add(layout, "oci-layout", b'{"imageLayoutVersion": "1.0.0"}')


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program")
    parser.add_argument("--output", type=Path, default=Path("build/keelfs-image.tar"), help="write the archive here")
    parser.add_argument("--root", type=Path, help="write only the image's files, into this new directory")
    options = parser.parse_args()
    os.umask(0o022)
    if options.root:
        options.root.mkdir()
        make_root(options.program, options.root)
        return
    version = re.findall(r"^  version: '(.*)',", (SOURCE / "meson.build").read_text(), re.M)[0]
    with tempfile.TemporaryDirectory() as work:
        make_root(options.program, Path(work, "root"))
        make_layout(Path(work, "root"), version, Path(work, "layout"))
        with open(Path(work, "image.tar"), "wb") as archive:
            pack(Path(work, "layout"), archive)
        shutil.copyfile(Path(work, "image.tar"), options.output)
    print("%s: keelfs:%s, %.1f MB" % (options.output, version, options.output.stat().st_size / 1e6))


if __name__ == "__main__":
    try:
        main()
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit("cannot build the image: %s" % error)
