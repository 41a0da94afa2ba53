"""Builds the static binaries, the Debian packages and the container image in target/dist.

The files for the architecture of this machine are at the top, and those for the other one in a
folder of its name. The image has both.

KRAFTD names an existing binary for this machine, which may need shared libraries. Then only that
binary is packaged.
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
# The only binary that can run here.
OWN_PROGRAM = DIST / "kraftd"
OCI = "application/vnd.oci.image."
# The name of each architecture in Debian and in an image, and the name that compilers use.
PROCESSORS = {"amd64": "x86_64", "arm64": "aarch64"}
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
OWN_ARCHITECTURE = run("dpkg", "--print-architecture").strip()


def put(path, content):
    """Writes a text, or copies a file."""
    path.parent.mkdir(parents=True, exist_ok=True)
    if isinstance(content, str):
        path.write_text(content, "utf-8")
    else:
        shutil.copyfile(content, path)
        path.chmod(0o755 if os.access(content, os.X_OK) else 0o644)


def rust_target(architecture, is_static):
    return f"{PROCESSORS[architecture]}-unknown-linux-{'musl' if is_static else 'gnu'}"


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


def build(architecture):
    """Returns the path of the static binary."""
    target, processor = rust_target(architecture, is_static=True), PROCESSORS[architecture]
    name = target.replace("-", "_")
    # Only the libraries' C code needs musl's wrapper, for the headers. Rust links its own musl.
    os.environ.setdefault(f"CC_{name}", f"{processor}-linux-musl-gcc")
    os.environ.setdefault(f"CARGO_TARGET_{name.upper()}_LINKER", f"{processor}-linux-gnu-gcc")
    run("cargo", "build", "--locked", "--release", "--bin", "kraftd", "--target", target)
    return TARGET / target / "release/kraftd"


def binaries():
    """The binary of each architecture."""
    if given := os.environ.get("KRAFTD"):
        try:
            run(ROOT / given, "--version")
        except OSError as error:
            sys.exit(f"KRAFTD must be a binary for this machine ({OWN_ARCHITECTURE}): {error}")
        return {OWN_ARCHITECTURE: given}
    remap_paths()
    return {architecture: build(architecture) for architecture in PROCESSORS}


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


def linked_licences(program, architecture):
    shared = libraries(program)
    features = "gssapi" if any("gssapi" in path for path in shared) else ""
    found = list(crate_licences(rust_target(architecture, is_static=not shared), features))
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
        try:
            packages.add(run("dpkg-query", "--search", pattern).split(":")[0])
        except subprocess.CalledProcessError:
            sys.exit(f"The binary needs {path}, whose licence is unknown: no package has the file.")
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


def debian(tree, folder, version, architecture):
    """Packages the binary and the notices in `folder`, and writes the package there."""
    program = folder / "kraftd"
    put_program(tree, program)
    put(tree / "lib/systemd/system/kraftd.service", HERE / "kraftd.service")
    put(tree / "etc/kraftd/server.properties", HERE / "server.properties")
    share = tree / "usr/share"
    put(share / "doc/kraftd/copyright", ROOT / "LICENSE")
    put(share / "doc/kraftd" / NOTICES, folder / NOTICES)
    for page in ROOT.glob("docs/**/*.*"):
        if page.suffix in [".md", ".yml", ".json", ".png"]:
            put(share / "doc/kraftd" / page.relative_to(ROOT / "docs"), page)
    for example in HERE.glob("*.yaml"):
        put(share / "doc/kraftd" / example.name, example)
    for shell, path in COMPLETIONS.items():
        put(share / path, run(OWN_PROGRAM, "completions", shell))
    run(OWN_PROGRAM, "man", share / "man/man1")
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
    run("dpkg-deb", "--root-owner-group", "-Zgzip", "-z6", "--build", tree, folder)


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


def image(tree, layers, version):
    """An OCI layout whose tag is an index, with one image for each architecture in `layers`."""

    def digest(content):
        return "sha256:" + hashlib.sha256(content).hexdigest()

    def name(descriptor):
        return "blobs/" + descriptor["digest"].replace(":", "/")

    def blob(kind, content):
        content = content if isinstance(content, bytes) else json.dumps(content).encode()
        descriptor = {"mediaType": OCI + kind, "digest": digest(content), "size": len(content)}
        (tree / name(descriptor)).write_bytes(content)
        return descriptor

    def document(kind, **fields):
        return blob(kind, {"schemaVersion": 2, "mediaType": OCI + kind, **fields})

    (tree / "blobs/sha256").mkdir(parents=True)
    tag, manifests = f"kraftd:{version}", []
    for architecture, files in sorted(layers.items()):
        platform = {"architecture": architecture, "os": "linux"}
        packed = blob("layer.v1.tar+gzip", gzip.compress(files, 6, mtime=0))
        rootfs = {"type": "layers", "diff_ids": [digest(files)]}
        config = blob("config.v1+json", {**platform, "config": CONTAINER, "rootfs": rootfs})
        manifest = document("manifest.v1+json", config=config, layers=[packed])
        manifests.append({**manifest, "platform": platform})
        if architecture == OWN_ARCHITECTURE:
            # Without containerd's image store, `docker load` reads only this: one image for a tag.
            docker = [{"Config": name(config), "RepoTags": [tag], "Layers": [name(packed)]}]
            put(tree / "manifest.json", json.dumps(docker))

    index = document("index.v1+json", manifests=manifests)
    index["annotations"] = {
        "org.opencontainers.image.ref.name": version,
        "io.containerd.image.name": f"docker.io/library/{tag}",
    }
    put(tree / "index.json", json.dumps({"schemaVersion": 2, "manifests": [index]}))
    put(tree / "oci-layout", json.dumps({"imageLayoutVersion": "1.0.0"}))
    archive(tree, DIST / "kraftd-image.tar")


def folder_of(architecture):
    """A folder for the other architecture leaves `dpkg -i kraftd_*.deb` one file to match."""
    return DIST if architecture == OWN_ARCHITECTURE else DIST / architecture


def package(work, version, architecture):
    """Writes the files beside the binary of one architecture. Returns its layer of the image."""
    folder = folder_of(architecture)
    program = folder / "kraftd"
    licences = linked_licences(program, architecture)
    put(folder / "LICENSE", ROOT / "LICENSE")
    put(folder / NOTICES, notices(licences))
    crates = sorted({re.split(": | by ", title)[0] for title, _ in licences})
    put(folder / "DEPENDENCIES", "".join(f"{it}\n" for it in crates))
    debian(work / "debian", folder, version, architecture)
    return layer(work / "layer", program, licences)


def main(work):
    os.umask(0o022)
    os.environ["SOURCE_DATE_EPOCH"] = str(TIME)
    built = binaries()
    # KRAFTD may name a file in the folder that is about to be emptied.
    for architecture, binary in built.items():
        strip = f"{PROCESSORS[architecture]}-linux-gnu-strip"
        run(strip, "--strip-debug", "-o", work / f"kraftd-{architecture}", binary)
    shutil.rmtree(DIST, ignore_errors=True)
    for architecture in built:
        put(folder_of(architecture) / "kraftd", work / f"kraftd-{architecture}")

    version = run(OWN_PROGRAM, "--version").split()[1]
    layers = {it: package(work / it, version, it) for it in built}
    image(work / "image", layers, version)

    files = sorted(it for it in DIST.rglob("*") if it.is_file())
    sums = {it.relative_to(DIST): hashlib.sha256(it.read_bytes()).hexdigest() for it in files}
    put(DIST / "SHA256SUMS", "".join(f"{digest}  {name}\n" for name, digest in sums.items()))
    for path in [*files, DIST / "SHA256SUMS"]:
        print(f"{path}  {path.stat().st_size / 1e6:.1f} MB")


with tempfile.TemporaryDirectory() as directory:
    main(Path(directory))
