"""Builds the static binary, the Debian package and the container image in target/dist.

KRAFTD names an existing binary to use instead, which may need shared libraries.
"""

import gzip
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
DIST = TARGET / "dist"
TIME = int(os.environ.get("SOURCE_DATE_EPOCH", ROOT.joinpath("Cargo.toml").stat().st_mtime))
OCI = "application/vnd.oci.image."
DATA = "var/lib/kafka/data"
CERTIFICATES = Path("/etc/ssl/certs/ca-certificates.crt")
COMPLETIONS = {
    "bash": "bash-completion/completions/kraftd",
    "zsh": "zsh/vendor-completions/_kraftd",
    "fish": "fish/vendor_completions.d/kraftd.fish",
}
CONTAINER = {
    # User and default cluster id are those of apache/kafka, whose volumes and brokers must fit.
    "User": "1000:1000",
    "Env": [
        "PATH=/usr/bin",
        "CLUSTER_ID=5L6g3nShT-eMCtK--X86sw",
        "KAFKA_KRAFTD_HTTP_LISTENER=http://:9404",
    ],
    "Entrypoint": ["/usr/bin/kraftd"],
    "Cmd": ["container"],
    "ExposedPorts": {"9093/tcp": {}, "9404/tcp": {}},
    "Volumes": {f"/{DATA}": {}},
    "Healthcheck": {"Test": ["CMD", "/usr/bin/kraftd", "health"], "Interval": 5 * 10**9},
}


def run(*words):
    return subprocess.check_output(words, cwd=ROOT, text=True)


def put(path, content):
    """Writes a text, or copies a file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, str):
        path.write_text(content)
    else:
        shutil.copyfile(content, path)
        path.chmod(0o755 if os.access(content, os.X_OK) else 0o644)


def build():
    """Returns the path of the static binary."""
    target = run("rustc", "--print", "host-tuple").strip().replace("-gnu", "-musl")
    if not shutil.which("musl-gcc"):
        sys.exit("This target needs musl-gcc, from the package musl-tools.")
    if not Path(run("rustc", "--print", "target-libdir", "--target", target).strip()).exists():
        if not shutil.which("rustup"):
            sys.exit(f"This target needs Rust's library for {target}, or rustup to fetch it.")
        run("rustup", "target", "add", target)
    run("cargo", "build", "--locked", "--release", "--bin", "kraftd", "--target", target)
    return TARGET / target / "release/kraftd"


def libraries(program):
    listed = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
    return re.findall(r"(/\S+) \(0x", listed)


def debian(tree, program, version, architecture):
    put(tree / "usr/bin/kraftd", program)
    put(tree / "lib/systemd/system/kraftd.service", HERE / "kraftd.service")
    put(tree / "etc/kraftd/server.properties", HERE / "server.properties")
    share = tree / "usr/share"
    put(share / "doc/kraftd/copyright", ROOT / "LICENSE")
    for page in ROOT.glob("docs/**/*.*"):
        if page.suffix in [".md", ".yml", ".json", ".png"]:
            put(share / "doc/kraftd" / page.relative_to(ROOT / "docs"), page)
    for example in HERE.glob("*.yaml"):
        put(share / "doc/kraftd" / example.name, example)
    for shell, path in COMPLETIONS.items():
        put(share / path, run(program, "completions", shell))
    run(program, "man", share / "man/man1")
    run("gzip", "-9nr", share / "man")
    depends = "passwd"
    if glibc := re.findall(r"GLIBC_2\.(\d+)", run("readelf", "--version-info", program)):
        depends += f", libc6 (>= 2.{max(map(int, glibc))}), libgcc-s1"
    control = {
        "Package": "kraftd",
        "Version": version,
        "Architecture": architecture,
        "Maintainer": os.environ.get("DEBEMAIL", "The kraftd authors"),
        "Installed-Size": sum(path.stat().st_size for path in tree.rglob("*")) // 1024,
        "Depends": depends,
        "Section": "net",
        "Priority": "optional",
        "Description": "KRaft controller for Apache Kafka\n Replaces Kafka's Java controller.",
    }
    put(tree / "DEBIAN/control", "".join(f"{key}: {value}\n" for key, value in control.items()))
    put(tree / "DEBIAN/conffiles", "/etc/kraftd/server.properties\n")
    for script in HERE.glob("debian/*"):
        put(tree / "DEBIAN" / script.name, script)
    run("dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", tree, DIST)


def archive(tree, path):
    def normalize(entry):
        entry.uid = entry.gid = 1000 if entry.name == DATA else 0
        entry.uname = entry.gname = ""
        entry.mtime = TIME
        return entry

    with tarfile.open(path, "w") as tar:
        for entry in sorted(tree.iterdir()):
            tar.add(entry, entry.name, filter=normalize)
    return path


def layer(tree, program):
    put(tree / "usr/bin/kraftd", program)
    for path in [CERTIFICATES, *map(Path, libraries(program))]:
        put(tree / path.relative_to("/"), path)
    put(tree / "LICENSE", ROOT / "LICENSE")
    put(tree / "etc/passwd", "root:x:0:0::/:\nkraftd:x:1000:1000::/:\n")
    put(tree / "etc/group", "root:x:0:\nkraftd:x:1000:\n")
    put(tree / "etc/nsswitch.conf", "hosts: files dns\n")
    for folder in [DATA, "dev", "tmp", "etc/kafka/secrets", "mnt/shared/config"]:
        (tree / folder).mkdir(parents=True)
    (tree / "tmp").chmod(0o1777)
    return archive(tree, tree.with_suffix(".tar")).read_bytes()


def image(tree, files, version, architecture):
    """An OCI layout, with the manifest.json that `docker load` reads."""

    def digest(content):
        return "sha256:" + hashlib.sha256(content).hexdigest()

    def name(descriptor):
        return "blobs/" + descriptor["digest"].replace(":", "/")

    def blob(kind, content):
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        descriptor = {"mediaType": OCI + kind, "digest": digest(content), "size": len(content)}
        (tree / name(descriptor)).write_bytes(content)
        return descriptor

    (tree / "blobs/sha256").mkdir(parents=True)
    packed = blob("layer.v1.tar+gzip", gzip.compress(files, 6, mtime=0))
    config = blob("config.v1+json", {
        "architecture": architecture,
        "os": "linux",
        "config": CONTAINER,
        "rootfs": {"type": "layers", "diff_ids": [digest(files)]},
    })
    kind, tag = "manifest.v1+json", f"kraftd:{version}"
    manifest = {"schemaVersion": 2, "mediaType": OCI + kind, "config": config, "layers": [packed]}
    manifest = blob(kind, manifest)
    manifest["annotations"] = {
        "org.opencontainers.image.ref.name": version,
        "io.containerd.image.name": f"docker.io/library/{tag}",
    }
    for path, document in {
        "oci-layout": {"imageLayoutVersion": "1.0.0"},
        "index.json": {"schemaVersion": 2, "manifests": [manifest]},
        "manifest.json": [{"Config": name(config), "RepoTags": [tag], "Layers": [name(packed)]}],
    }.items():
        put(tree / path, json.dumps(document))
    archive(tree, DIST / "kraftd-image.tar")


def main(work):
    if not (shutil.which("dpkg-deb") and shutil.which("strip") and CERTIFICATES.exists()):
        sys.exit("This target needs Debian or Ubuntu, with binutils and ca-certificates.")
    os.umask(0o022)
    os.environ["SOURCE_DATE_EPOCH"] = str(TIME)
    program = work / "kraftd"
    run("strip", "--strip-debug", "-o", program, os.environ.get("KRAFTD") or build())
    version = run(program, "--version").split()[1]
    architecture = run("dpkg", "--print-architecture").strip()
    shutil.rmtree(DIST, ignore_errors=True)
    put(DIST / "kraftd", program)
    debian(work / "debian", program, version, architecture)
    image(work / "image", layer(work / "layer", program), version, architecture)
    for path in sorted(DIST.iterdir()):
        print(f"{path}  {path.stat().st_size / 1e6:.1f} MB")


with tempfile.TemporaryDirectory() as directory:
    main(Path(directory))
