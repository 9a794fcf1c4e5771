"""Builds the container image, which contains the executable, glibc and the public CA certificates, but no shell."""

import json
import re
import tarfile
from functools import cache
from pathlib import Path

from program import NOTICES, ROOT, SUMMARY, VERSION, Program, run, tree

USER = 65532
DATA_DIR = "var/lib/coracle"
LIBRARIES = ["libc.so.6", "libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1", "libutil.so.1"]


@cache
def apt(program: Program) -> list[str]:
    """Returns an `apt-get` command with separate package lists, so that the system's lists do not change."""
    directory, processor = program.work / "apt", program.architecture.debian
    (directory / "lists/partial").mkdir(parents=True)
    command = ["apt-get", "-qq", *(f"-o={option}" for option in [
        f"APT::Architecture={processor}", f"APT::Architectures={processor}", "Acquire::Languages=none",
        f"Dir::State={directory}", "Dir::State::status=/dev/null", f"Dir::Cache={directory}",
    ])]
    run(*command, "update")
    return command


def unpack(program: Program, name: str) -> tuple[Path, dict[str, str | Path]]:
    """Returns the files of a distribution package, and the licences and metadata that must accompany them."""
    directory = program.work / "apt"
    run(*apt(program), "download", name, at=directory)
    [package] = directory.glob(f"{name}_*.deb")
    run("dpkg-deb", "--extract", package, directory / name)
    terms = f"usr/share/doc/{name}/copyright"
    cited = re.findall(r"usr/share/common-licenses/[\w.-]*\w", (directory / name / terms).read_text())
    return directory / name, {
        terms: directory / name / terms,
        **{path: Path("/", path) for path in cited},
        # Image scanners look here for the installed packages.
        f"var/lib/dpkg/status.d/{name}": run("dpkg-deb", "--field", package),
    }


@cache
def libc(program: Program) -> Path:
    """Returns a root directory that contains glibc."""
    files, metadata = unpack(program, "libc6")
    libraries, loader = f"lib/{program.machine}-linux-gnu", program.architecture.loader
    found = next(files.rglob("libc.so.6")).parent
    return tree(program.work / "libc", {
        **{f"{libraries}/{name}": found / name for name in LIBRARIES},
        loader: found / Path(loader).name,
        **metadata,
        "etc/os-release": Path("/etc/os-release"),
    })


def ca_certificates(program: Program) -> dict[str, str | Path]:
    """Takes the CA certificates from the package, because the system's bundle may contain private CAs."""
    files, metadata = unpack(program, "ca-certificates")
    certificates = sorted(files.glob("usr/share/ca-certificates/mozilla/*.crt"))
    bundle = "".join(f"{cert.read_text().strip()}\n" for cert in certificates)
    return {"etc/ssl/certs/ca-certificates.crt": bundle, **metadata}


def set_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = USER if member.name == f"./{DATA_DIR}" else 0
    member.uname = member.gname = ""
    return member


def layer(program: Program) -> Path:
    top = tree(program.work / "rootfs", {
        ".": libc(program),
        **ca_certificates(program),
        "usr/bin/coracle": program.file,
        "usr/share/doc/coracle/LICENSE": ROOT / "LICENSE",
        f"usr/share/doc/coracle/{NOTICES}": program.notices,
        "etc/passwd": f"root:x:0:0::/:/sbin/nologin\ncoracle:x:{USER}:{USER}::/tmp:/sbin/nologin\n",
        "etc/group": f"root:x:0:\ncoracle:x:{USER}:\n",
        "etc/nsswitch.conf": "hosts: files dns\n",
    })
    for directory, mode in [(DATA_DIR, 0o700), ("tmp", 0o1777)]:
        (top / directory).mkdir()
        (top / directory).chmod(mode)
    file = program.work / "layer.tar"
    with tarfile.open(file, "w") as packed:
        packed.add(top, ".", filter=set_owner)
    return file


def oci(program: Program, out: Path) -> None:
    layout, name = program.work / "oci", f"--image=oci:{VERSION}"
    settings = [
        f"user={USER}:{USER}", "entrypoint=/usr/bin/coracle", "cmd=start", f"cmd=/{DATA_DIR}", f"volume=/{DATA_DIR}",
        "env=PATH=/usr/bin", "env=HOME=/tmp", "workingdir=/tmp",
        "exposedports=7400/udp", "exposedports=7401/tcp", "exposedports=7402/tcp",
        f"label=org.opencontainers.image.version={VERSION}", f"label=org.opencontainers.image.description={SUMMARY}",
    ]
    for step in [
        ["init", "--layout=oci"],
        ["new", name],
        ["raw", "add-layer", name, str(layer(program))],
        ["config", name, f"--architecture={program.architecture.debian}",
         *(f"--config.{setting}" for setting in settings)],
        ["gc", "--layout=oci"],
    ]:
        run("umoci", *step, at=program.work)
    name_for_engines(layout)
    run("tar", "--owner=0", "--group=0", "--mode=a+rX", "-cf", out / f"{program.name}.oci.tar",
        *sorted(path.name for path in layout.iterdir()), at=layout)


def name_for_engines(layout: Path) -> None:
    """Adds the image name, which OCI omits: as an annotation for containerd, and in manifest.json for Docker."""

    def blob(descriptor: dict[str, str]) -> str:
        return "blobs/" + descriptor["digest"].replace(":", "/")

    # The host `localhost` prevents container engines from pulling an unrelated image from a public registry.
    name = f"localhost/coracle:{VERSION}"
    index = json.loads((layout / "index.json").read_text())
    [entry] = index["manifests"]
    entry["annotations"]["io.containerd.image.name"] = name
    manifest = json.loads((layout / blob(entry)).read_text())
    docker = {"Config": blob(manifest["config"]), "RepoTags": [name],
              "Layers": [blob(item) for item in manifest["layers"]]}
    tree(layout, {"index.json": json.dumps(index), "manifest.json": json.dumps([docker])})
