"""Builds the container image, which contains the executable, glibc and the public CA certificates, but no shell."""

import json
import re
import tarfile
from functools import cache
from pathlib import Path

from program import NOTICES, ROOT, SUMMARY, VERSION, Program, run, tree

USER = 65532
FOLDER = "var/lib/coracle"
LIBRARIES = ["libc.so.6", "libdl.so.2", "libm.so.6", "libpthread.so.0", "librt.so.1", "libutil.so.1"]


@cache
def apt(program: Program) -> list[str]:
    """Returns an `apt-get` command with separate package lists, so that the system's lists do not change."""
    folder, processor = program.work / "apt", program.architecture.debian
    (folder / "lists/partial").mkdir(parents=True)
    command = ["apt-get", "-qq", *(f"-o={it}" for it in [
        f"APT::Architecture={processor}", f"APT::Architectures={processor}", "Acquire::Languages=none",
        f"Dir::State={folder}", "Dir::State::status=/dev/null", f"Dir::Cache={folder}",
    ])]
    run(*command, "update")
    return command


def unpack(program: Program, name: str) -> tuple[Path, dict[str, str | Path]]:
    """Returns the files of a distribution package, and the licences and metadata that must accompany them."""
    folder = program.work / "apt"
    run(*apt(program), "download", name, at=folder)
    [package] = folder.glob(f"{name}_*.deb")
    run("dpkg-deb", "--extract", package, folder / name)
    terms = f"usr/share/doc/{name}/copyright"
    cited = re.findall(r"usr/share/common-licenses/[\w.-]*\w", (folder / name / terms).read_text())
    return folder / name, {
        terms: folder / name / terms,
        **{it: Path("/", it) for it in cited},
        # Image scanners look here for the installed packages.
        f"var/lib/dpkg/status.d/{name}": run("dpkg-deb", "--field", package),
    }


@cache
def libc(program: Program) -> Path:
    """Returns a root directory that contains glibc."""
    files, papers = unpack(program, "libc6")
    libraries, loader = f"lib/{program.machine}-linux-gnu", program.architecture.loader
    found = next(files.rglob("libc.so.6")).parent
    return tree(program.work / "libc", {
        **{f"{libraries}/{name}": found / name for name in LIBRARIES},
        loader: found / Path(loader).name,
        **papers,
        "etc/os-release": Path("/etc/os-release"),
    })


def authorities(program: Program) -> dict[str, str | Path]:
    """Takes the CA certificates from the package, because the system's bundle may contain private CAs."""
    files, papers = unpack(program, "ca-certificates")
    certificates = sorted(files.glob("usr/share/ca-certificates/mozilla/*.crt"))
    return {"etc/ssl/certs/ca-certificates.crt": "".join(f"{it.read_text().strip()}\n" for it in certificates), **papers}


def owned(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = USER if member.name == f"./{FOLDER}" else 0
    member.uname = member.gname = ""
    return member


def layer(program: Program) -> Path:
    top = tree(program.work / "rootfs", {
        ".": libc(program),
        **authorities(program),
        "usr/bin/coracle": program.file,
        "usr/share/doc/coracle/LICENSE": ROOT / "LICENSE",
        f"usr/share/doc/coracle/{NOTICES}": program.notices,
        "etc/passwd": f"root:x:0:0::/:/sbin/nologin\ncoracle:x:{USER}:{USER}::/tmp:/sbin/nologin\n",
        "etc/group": f"root:x:0:\ncoracle:x:{USER}:\n",
        "etc/nsswitch.conf": "hosts: files dns\n",
    })
    for folder, mode in [(FOLDER, 0o700), ("tmp", 0o1777)]:
        (top / folder).mkdir()
        (top / folder).chmod(mode)
    file = program.work / "layer.tar"
    with tarfile.open(file, "w") as packed:
        packed.add(top, ".", filter=owned)
    return file


def oci(program: Program, out: Path) -> None:
    layout, name = program.work / "oci", f"--image=oci:{VERSION}"
    settings = [
        f"user={USER}:{USER}", "entrypoint=/usr/bin/coracle", "cmd=start", f"cmd=/{FOLDER}", f"volume=/{FOLDER}",
        "env=PATH=/usr/bin", "env=HOME=/tmp", "workingdir=/tmp",
        "exposedports=7400/udp", "exposedports=7401/tcp", "exposedports=7402/tcp",
        f"label=org.opencontainers.image.version={VERSION}", f"label=org.opencontainers.image.description={SUMMARY}",
    ]
    for step in [
        ["init", "--layout=oci"],
        ["new", name],
        ["raw", "add-layer", name, str(layer(program))],
        ["config", name, f"--architecture={program.architecture.debian}", *(f"--config.{it}" for it in settings)],
        ["gc", "--layout=oci"],
    ]:
        run("umoci", *step, at=program.work)
    name_for_engines(layout)
    run("tar", "--owner=0", "--group=0", "--mode=a+rX", "-cf", out / f"{program.name}.oci.tar",
        *sorted(it.name for it in layout.iterdir()), at=layout)


def name_for_engines(layout: Path) -> None:
    """OCI knows only the tag. containerd takes the name from an annotation, and `docker load` from manifest.json."""

    def blob(descriptor: dict[str, str]) -> str:
        return "blobs/" + descriptor["digest"].replace(":", "/")

    # The host `localhost` prevents container engines from pulling an unrelated image from a public registry.
    name = f"localhost/coracle:{VERSION}"
    index = json.loads((layout / "index.json").read_text())
    [entry] = index["manifests"]
    entry["annotations"]["io.containerd.image.name"] = name
    manifest = json.loads((layout / blob(entry)).read_text())
    docker = {"Config": blob(manifest["config"]), "RepoTags": [name], "Layers": [blob(it) for it in manifest["layers"]]}
    tree(layout, {"index.json": json.dumps(index), "manifest.json": json.dumps([docker])})
