"""Runs an image with runc on the lab's network, with the restrictions that Docker and Kubernetes apply by default."""

import json
import os
import subprocess
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from debian import output
from image import IMAGE, buildah
from lab import Host, Lab, wait_until

# Docker's default capabilities that the entry point needs under root. CAP_SYS_RESOURCE is not among the defaults.
ROOT_CAPABILITIES = [f"CAP_{name}" for name in ["CHOWN", "DAC_OVERRIDE", "FOWNER", "KILL", "SETGID", "SETUID"]]
# Podman's seccomp profile allows these system calls, and Docker's does not.
REFUSED_CALLS = {"clone3", "keyctl", "mount", "pidfd_getfd", "pivot_root", "setns", "umount2", "unshare"}


@dataclass
class Settings:
    """What a Compose service or a pod specifies."""

    environment: dict[str, str]
    # Maps paths in the container to directories or files of this machine.
    mounts: dict[str, Path]
    # The UID and GID. The default is the image's user.
    user: tuple[int, int] | None = None
    groups: list[int] = field(default_factory=list)
    is_read_only: bool = False


def seccomp_profile() -> dict[str, Any]:
    rules = json.loads(Path("/usr/share/containers/seccomp.json").read_text())["syscalls"]
    allowed = [rule for rule in rules if rule["action"] == "SCMP_ACT_ALLOW" and "caps" not in rule["includes"]]
    names = sorted({name for rule in allowed for name in rule["names"]} - REFUSED_CALLS)
    # glibc falls back from clone3 to clone only after ENOSYS.
    clone3 = {"names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": 38}
    return {"defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{"names": names, "action": "SCMP_ACT_ALLOW"}, clone3]}


def mount(target: str, kind: str, *options: str, source: Path | None = None) -> dict[str, Any]:
    return {"destination": target, "type": kind, "source": str(source or kind), "options": options}


class Container(Host):
    """A container of the image. Only its mounts outlive it."""

    def __init__(self, name: str, lab: Lab, settings: Settings) -> None:
        super().__init__(name, lab.directory, lab.switch)
        self.settings = settings
        self.runc = ["runc", f"--root={lab.directory / 'runc'}"]
        self.image = json.loads(buildah("inspect", "--type=image", IMAGE))["Docker"]["config"]
        self.uid, self.gid = settings.user or map(int, self.image["User"].split(":"))

    def specification(self, root: str) -> dict[str, Any]:
        """Returns the container's config.json (OCI Runtime Specification)."""
        environment = dict(variable.split("=", 1) for variable in self.image["Env"]) | self.settings.environment
        capabilities = [] if self.uid else ROOT_CAPABILITIES
        namespaces: list[dict[str, str]] = [{"type": kind} for kind in ["pid", "ipc", "uts", "mount"]]
        return {
            "ociVersion": "1.0.2",
            "hostname": self.name,
            "root": {"path": root, "readonly": self.settings.is_read_only},
            "process": {
                "args": self.image["Entrypoint"] + self.image["Cmd"],
                "env": [f"{name}={value}" for name, value in environment.items()],
                "cwd": "/",
                "user": {"uid": self.uid, "gid": self.gid, "additionalGids": self.settings.groups},
                "capabilities": dict.fromkeys(["bounding", "effective", "permitted"], capabilities),
                "noNewPrivileges": True,
            },
            "mounts": [
                mount("/proc", "proc"),
                mount("/sys", "sysfs", "ro"),
                mount("/dev", "tmpfs", "mode=755"),
                mount("/dev/shm", "tmpfs", "mode=1777", "noexec"),
                *[mount(target, "bind", "bind", source=source) for target, source in self.settings.mounts.items()],
            ],
            "linux": {
                "namespaces": [*namespaces, {"type": "network", "path": f"/run/netns/{self.network}"}],
                "seccomp": seccomp_profile(),
                # The default name is that of a host's cgroup, which the lab removes itself.
                "cgroupsPath": f"{self.network}-container",
            },
        }

    def up(self) -> None:
        """Replaces the container by a new one."""
        self.power_off()
        self.directory.mkdir(exist_ok=True)
        root = buildah("mount", buildah("from", "--pull-never", f"--name={self.network}", IMAGE))
        (self.directory / "config.json").write_text(json.dumps(self.specification(root)))
        self.process = self.start([*self.runc, "run", self.network])
        wait_until(f"{self.name} has started", lambda: self.process.poll() is not None or self.daemon())
        assert self.process.poll() is None, f"{self.name} has exited"

    def power_off(self) -> None:
        super().power_off()
        remove(self)

    def init_pid(self) -> str | None:
        state = subprocess.run([*self.runc, "state", self.network], capture_output=True, check=False)
        pid = json.loads(state.stdout)["pid"] if state.returncode == 0 else 0
        return str(pid) if pid else None

    def login(self, command: str | None) -> list[str]:
        """Runs the command as `docker compose exec` would, without the entry point."""
        return [*self.runc, "exec", self.network, "sh", "-c", command or "sh"]

    def daemon(self) -> int | None:
        """Returns the daemon's PID on this machine. The image has no `pgrep`."""
        pid = self.init_pid()
        search = ["pgrep", "--oldest", f"--parent={pid}", "--full", "^surus run"]
        found = pid and subprocess.run(search, capture_output=True, text=True, check=False).stdout
        return int(found) if found else None

    def signal(self, number: int) -> None:
        os.kill(int(self.init_pid() or ""), number)

    def log(self) -> str:
        return (self.directory / "console.log").read_text(errors="replace")


def remove(host: Host) -> None:
    """Removes the container of this host and its root file system, if they exist."""
    state = host.directory.parent / "runc"
    if state.exists():
        output("runc", f"--root={state}", "delete", "--force", host.network)
    if host.network in buildah("containers", "--format={{.ContainerName}}").split():
        buildah("rm", host.network)
