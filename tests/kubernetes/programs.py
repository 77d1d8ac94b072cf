"""Installs Kubernetes and builds the images. This needs the package repositories, so it precedes the namespaces."""

import os
import shutil
import sys
import tempfile
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "package"))

import image
from debian import ROOT, TARGET, install_tools, output

CONDA = TARGET / "conda/kubernetes"
CONDA_PACKAGES = [
    *(f"kubernetes-{part}=1.34" for part in ("server", "node", "client")),
    *("kubernetes-helm=4", "etcd", "coredns", "seaweedfs"),
]
# These packages are unpacked, because installing them would start services.
DEBIAN = TARGET / "kubernetes-node"
DEBIAN_PACKAGES = {
    "containerd": "usr/bin/containerd",
    "runc": "usr/sbin/runc",
    "containernetworking-plugins": "usr/lib/cni/ptp",
    "nftables": "usr/sbin/nft",
}
PATH = f"{CONDA}/bin:{DEBIAN}/usr/bin:{DEBIAN}/usr/sbin:/usr/sbin:/usr/bin:/sbin:/bin"

ARCHIVE = TARGET / "images/kubernetes.tar"
REPOSITORY = "localhost/surus"
# The major versions that the tag `all` adds to the recipe's image. A new cluster gets the newest version.
ADDED_VERSIONS = ("13", "18")


def conda_postgresql(major):
    return Path(os.environ.get("PG_VERSIONS_DIR", "/opt/postgresql"), major, "pgsql")


def install():
    install_tools({"ip": "iproute2", "openssl": "openssl"})
    output(ROOT / "scripts/install-postgresql")
    output(ROOT / "scripts/install-conda", CONDA, *CONDA_PACKAGES)
    for package, file in DEBIAN_PACKAGES.items():
        if not (DEBIAN / file).exists():
            output(ROOT / "scripts/unpack-package", package, DEBIAN)
    for major in ADDED_VERSIONS:
        output(ROOT / "scripts/install-conda", conda_postgresql(major), f"postgresql={major}")


def chart_version():
    return (ROOT / "packaging/helm/Chart.yaml").read_text().partition("\nappVersion: ")[2].split()[0]


def derive(base, tag, *settings, majors=()):
    """Stores an image that has other `settings` than `base`, and conda-forge's builds of the `majors`."""
    container = image.buildah("from", "--pull-never", base)
    try:
        for major in majors:
            # These builds contain their installation path.
            tree, prefix = Path(image.buildah("mount", container)), conda_postgresql(major)
            shutil.copytree(prefix, tree / prefix.relative_to("/"), symlinks=True)
            (tree / "usr/lib/postgresql" / major).symlink_to(prefix)
        image.buildah("config", *settings, container)
        image.buildah("commit", "--quiet", container, f"{REPOSITORY}:{tag}")
    finally:
        image.buildah("rm", container)
    return f"{REPOSITORY}:{tag}"


def build_images(binary):
    """Writes the recipe's image, the image with further versions and the sandbox image to one archive."""
    with tempfile.TemporaryDirectory() as directory:
        files = output(ROOT / "scripts/package", "--binary", binary, "--output", directory).splitlines()
        (package,) = (Path(file) for file in files if file.endswith(".deb"))
        recipe = image.build(package)
        every = derive(recipe, "all", "--env=PGHOST=/run/postgresql", majors=ADDED_VERSIONS)
        names = [every, derive(recipe, chart_version(), "--label=role=recipe")]
        names.append(derive(recipe, "pause", '--entrypoint=["sleep", "infinity"]', "--cmd="))
        layout = Path(directory, "layout")
        for name in names:
            image.buildah("push", "--quiet", "--disable-compression", name, f"oci:{layout}:{name}")
        output("tar", "--create", "--file", ARCHIVE, "--directory", layout, ".")
        image.buildah("rmi", *names)
