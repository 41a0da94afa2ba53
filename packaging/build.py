"""Builds the static binary, the Debian package and the container image in target/dist.

KRAFTD names an existing binary to use instead, which may need shared libraries.
"""

import gzip
import hashlib
import html
import json
import os
import re
import shlex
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
OCI = "application/vnd.oci.image."
DATA = "var/lib/kafka/data"
NOTICES = "THIRD-PARTY-NOTICES"
LICENCE_FILE = re.compile(r"(?i)(^|/)((un)?licen[cs]e|copying|copyright|notice)(?!.*\.(rs|c|h)$)")
# For a crate without a licence file, the crate of the same repository that has the file.
LICENCE_CARRIERS = {"mimalloc": "libmimalloc-sys"}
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


def source_time():
    """The time of the commit, which is the only time that the packages contain."""
    if given := os.environ.get("SOURCE_DATE_EPOCH"):
        return int(given)
    # The sources may be inside another repository, whose commits say nothing about them.
    if (ROOT / ".git").exists() and shutil.which("git"):
        return int(run("git", "log", "-1", "--no-show-signature", "--format=%ct"))
    # `git archive` gives each file the time of the commit.
    return int((ROOT / "Cargo.toml").stat().st_mtime)


TIME = source_time()


def put(path, content):
    """Writes a text, or copies a file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, str):
        path.write_text(content, "utf-8")
    else:
        shutil.copyfile(content, path)
        path.chmod(0o755 if os.access(content, os.X_OK) else 0o644)


def rust_target(is_static):
    host = run("rustc", "--print", "host-tuple").strip()
    return host.replace("-gnu", "-musl") if is_static else host


def remap_paths():
    """Keeps this machine's folders out of the messages that the compilers embed."""
    cargo_home = ROOT / (os.environ.get("CARGO_HOME") or Path.home() / ".cargo")
    sysroot = Path(run("rustc", "--print", "sysroot").strip())
    names = {ROOT: "/kraftd", TARGET: "/kraftd/target", cargo_home: "/cargo", sysroot: "/rust"}
    names |= {folder.resolve(): name for folder, name in names.items()}
    # The last matching rule wins, so a folder must follow the one that contains it.
    rules = [f"{folder}={names[folder]}" for folder in sorted(names)]

    # Unlike the plain variables, these forms allow spaces in a path.
    encoded = os.environ.get("CARGO_ENCODED_RUSTFLAGS")
    rust_flags = encoded.split("\x1f") if encoded else os.environ.get("RUSTFLAGS", "").split()
    rust_flags += [f"--remap-path-prefix={rule}" for rule in rules]
    os.environ["CARGO_ENCODED_RUSTFLAGS"] = "\x1f".join(rust_flags)
    c_flags = shlex.join(f"-ffile-prefix-map={rule}" for rule in rules)
    os.environ["CFLAGS"] = f"{os.environ.get('CFLAGS', '')} {c_flags}".strip()
    os.environ["CC_SHELL_ESCAPED_FLAGS"] = "1"


def build():
    """Returns the path of the static binary."""
    target = rust_target(is_static=True)
    if not shutil.which("musl-gcc"):
        sys.exit("This target needs musl-gcc, from the package musl-tools.")
    if not Path(run("rustc", "--print", "target-libdir", "--target", target).strip()).exists():
        if not shutil.which("rustup"):
            sys.exit(f"This target needs Rust's library for {target}, or rustup to fetch it.")
        run("rustup", "target", "add", target)
    remap_paths()
    run("cargo", "build", "--locked", "--release", "--bin", "kraftd", "--target", target)
    return TARGET / target / "release/kraftd"


def libraries(program):
    listed = subprocess.run(["ldd", program], capture_output=True, text=True).stdout
    return re.findall(r"(/\S+) \(0x", listed)


def crate_licences(target, features):
    """Yields a title and a text for each licence file of the crates that are linked in."""
    options = ["--locked", "--features", features]
    edges = ["--edges", "normal,no-proc-macro", "--prefix", "none"]
    tree = run("cargo", "tree", *options, *edges, "--target", target)
    linked = set(re.findall(r"^(\S+) v(\S+)", tree, re.M))
    metadata = run("cargo", "metadata", *options, "--format-version=1", "--filter-platform", target)
    crates = json.loads(metadata)["packages"]
    by_name = {crate["name"]: crate for crate in crates}
    for crate in crates:
        if (crate["name"], crate["version"]) not in linked or crate["source"] is None:
            continue
        title = f"{crate['name']} {crate['version']} ({crate['license']})"
        carrier = by_name.get(LICENCE_CARRIERS.get(crate["name"]), crate)
        folder = Path(carrier["manifest_path"]).parent
        # Also in subfolders, where crates keep C code of other projects.
        names = [str(it.relative_to(folder)) for it in sorted(folder.rglob("*")) if it.is_file()]
        names = [it for it in names if LICENCE_FILE.search(it) or it == crate["license_file"]]
        choices = re.split(" OR |/", crate["license"] or "")
        if not (crate["license"] or crate["license_file"]):
            sys.exit(f"The crate {crate['name']} declares no licence, so it cannot be shipped.")
        if not names and ("Apache-2.0" not in choices or " AND " in crate["license"]):
            sys.exit(f"The crate {title} has no licence file, so it cannot be shipped.")
        for name in names:
            yield f"{title}: {name}", (folder / name).read_text("utf-8", "replace")
        if not names:
            # Unlike others, this licence has no copyright line to fill in.
            yield f"{title} by {', '.join(crate['authors'])}", (ROOT / "LICENSE").read_text()


def licence(title, path):
    if not path.is_file():
        sys.exit(f"The licence of {title} is missing: {path}")
    text = path.read_text("utf-8", "replace")
    if path.suffix == ".html":
        text = html.unescape(re.sub(r"(?s)<head>.*</head>|<[^>]*>", "", text))
        text = re.sub(r"\n\s*\n", "\n\n", text)
    return title, text


def linked_licences(program):
    shared = libraries(program)
    features = "gssapi" if any("gssapi" in path for path in shared) else ""
    found = list(crate_licences(rust_target(is_static=not shared), features))
    rust = Path(run("rustc", "--print", "sysroot").strip(), "share/doc/rust")
    found.append(licence("Rust's standard library", rust / "COPYRIGHT-library.html"))
    for name in ["Apache-2.0", "LLVM-exception", "MIT", "Unicode-3.0"]:
        title = f"Rust's standard library, with LLVM's runtime libraries: {name}"
        found.append(licence(title, rust / f"licenses/{name}.txt"))
    if not shared:
        found.append(licence("musl", Path("/usr/share/doc/musl/copyright")))
    return found


def system_licences(program):
    """The licences of the files that the image copies from this machine."""
    packages = {"ca-certificates"}
    for path in libraries(program):
        # dpkg knows a library below either /lib or /usr/lib.
        pattern = "*" + os.path.realpath(path).removeprefix("/usr")
        packages.add(run("dpkg-query", "--search", pattern).split(":")[0])
    return [licence(it, Path("/usr/share/doc", it, "copyright")) for it in sorted(packages)]


def notices(licences):
    """Each text once, below the titles of all that have it."""
    titles, rule = {}, "=" * 80
    for title, text in licences:
        titles.setdefault(text.strip("\n"), []).append(title)
    parts = ["\n".join([rule, *names, rule, "", text]) for text, names in titles.items()]
    return "\n\n".join(["kraftd includes the following software.", *parts]) + "\n"


def put_program(tree, program):
    """With the JAVA_HOME /usr/lib/kraftd, which also works where `tree` is mounted as a volume."""
    put(tree / "usr/bin/kraftd", program)
    (tree / "usr/lib/kraftd/bin").mkdir(parents=True)
    (tree / "usr/lib/kraftd/bin/java").symlink_to("../../../bin/kraftd")


def debian(tree, program, version, architecture):
    put_program(tree, program)
    put(tree / "lib/systemd/system/kraftd.service", HERE / "kraftd.service")
    put(tree / "etc/kraftd/server.properties", HERE / "server.properties")
    share = tree / "usr/share"
    put(share / "doc/kraftd/copyright", ROOT / "LICENSE")
    put(share / "doc/kraftd" / NOTICES, DIST / NOTICES)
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
    # The size of a folder depends on the file system.
    size = sum(path.lstat().st_size for path in tree.rglob("*") if not path.is_dir())
    control = {
        "Package": "kraftd",
        "Version": version,
        "Architecture": architecture,
        "Maintainer": os.environ.get("DEBEMAIL", "The kraftd authors"),
        "Installed-Size": size // 1024,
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


def layer(tree, program, licences):
    put_program(tree, program)
    for path in [CERTIFICATES, *map(Path, libraries(program))]:
        put(tree / path.relative_to("/"), path)
    put(tree / "LICENSE", ROOT / "LICENSE")
    put(tree / NOTICES, notices(licences + system_licences(program)))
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
    licences = linked_licences(program)
    shutil.rmtree(DIST, ignore_errors=True)
    put(DIST / "kraftd", program)
    put(DIST / "LICENSE", ROOT / "LICENSE")
    put(DIST / NOTICES, notices(licences))
    debian(work / "debian", program, version, architecture)
    image(work / "image", layer(work / "layer", program, licences), version, architecture)
    crates = sorted({re.split(": | by ", title)[0] for title, _ in licences})
    put(DIST / "DEPENDENCIES", "".join(f"{it}\n" for it in crates))
    sums = {it.name: hashlib.sha256(it.read_bytes()).hexdigest() for it in sorted(DIST.iterdir())}
    put(DIST / "SHA256SUMS", "".join(f"{digest}  {name}\n" for name, digest in sums.items()))
    for path in sorted(DIST.iterdir()):
        print(f"{path}  {path.stat().st_size / 1e6:.1f} MB")


with tempfile.TemporaryDirectory() as directory:
    main(Path(directory))
