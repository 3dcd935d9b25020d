#!/usr/bin/env python3
"""Becomes the container of a pod of a StatefulSet, started as a kubelet does it.

Usage: unshare --mount --pid --fork --mount-proc pod.py DIR POD ADDRESS        on a host of the laboratory, as root

DIR has `manifests.yaml`, the folder `image` with the contents of /opt/emqx, `account` with the files of the service account, and
`cookie`, which is what Kubernetes puts into an empty secret. It gets `claims` and `pods` with the volumes, and in pods/POD the
scripts `exec COMMAND...`, `startupProbe`, `readinessProbe` and `livenessProbe`, to be run inside. Needs PyYAML.
"""
import os, re, shlex, shutil, subprocess, sys
from pathlib import Path

import yaml

# The mounts on /tmp, /opt and /run may hide the path of DIR, but not the working directory.
os.chdir(sys.argv[1])
DIR, POD, ADDRESS = Path(), *sys.argv[2:]
objects = {(o["kind"], o["metadata"]["name"]): o for o in yaml.safe_load_all((DIR / "manifests.yaml").read_text()) if o}
stateful = next(o for o in objects.values() if o["kind"] == "StatefulSet")["spec"]
spec = stateful["template"]["spec"]
container = spec["containers"][0]
pod_rights, rights = spec["securityContext"], container["securityContext"]
# First the variables of the image. It has the programs of /opt/emqx/bin in its PATH.
variables = {"PATH": "/opt/emqx/bin:/usr/bin:/bin:/usr/sbin:/sbin", "HOME": "/opt/emqx", "HOSTNAME": POD}


def value(entry):
    if "value" in entry:
        return re.sub(r"\$\((\w+)\)", lambda found: variables.get(found[1], found[0]), entry["value"])
    source = entry["valueFrom"]
    if "fieldRef" in source:
        return {"metadata.name": POD, "metadata.namespace": "default", "status.podIP": ADDRESS}[source["fieldRef"]["fieldPath"]]
    secret = objects["Secret", source["secretKeyRef"]["name"]]
    return secret.get("stringData", {"token": (DIR / "cookie").read_text()})[source["secretKeyRef"]["key"]]


def volume(name):
    """Returns the directory of a volume. A claim survives its pod."""
    claims = [claim["metadata"]["name"] for claim in stateful.get("volumeClaimTemplates", [])]
    path = DIR / "claims" / f"{name}-{POD}" if name in claims else DIR / "pods" / POD / name
    path.mkdir(parents=True, exist_ok=True)
    for source in (volume["configMap"] for volume in spec["volumes"] if volume["name"] == name and "configMap" in volume):
        for file, text in objects["ConfigMap", source["name"]]["data"].items():
            (path / file).write_text(text)
    for source in (volume["secret"] for volume in spec["volumes"] if volume["name"] == name and "secret" in volume):
        assert ("Secret", source["secretName"]) in objects
        for item in source["items"]:
            (path / item["path"]).write_text((DIR / "cookie").read_text())
    return path


def mount(*words):
    subprocess.run(["mount", "--no-canonicalize", *map(str, words)], check=True)


for source in container["envFrom"]:
    variables |= objects["ConfigMap", source["configMapRef"]["name"]]["data"]
for entry in container["env"]:
    variables[entry["name"]] = value(entry)
assert pod_rights["runAsNonRoot"] and rights["capabilities"] == {"drop": ["ALL"]} and not rights["allowPrivilegeEscalation"]
enter = ["setpriv", f"--reuid={pod_rights['runAsUser']}", f"--regid={pod_rights['runAsGroup']}", f"--groups={pod_rights['fsGroup']}",
         "--bounding-set=-all", "--inh-caps=-all", "--no-new-privs", "env", "-i", *(f"{name}={text}" for name, text in variables.items())]

files = volume("files")
ports = {port["name"]: port["containerPort"] for port in container["ports"]}
scripts = {"exec": '"$@"'}
for name, step in container.items():
    if not isinstance(step, dict):
        continue
    if "exec" in step:
        scripts[name] = shlex.join(step["exec"]["command"])
    elif "httpGet" in step:
        scripts[name] = f"curl -fsS http://{ADDRESS}:{ports[step['httpGet']['port']]}{step['httpGet']['path']}"
for name, command in scripts.items():
    script = files.parent / name
    script.write_text(f"#!/bin/sh\ncd /opt/emqx\nexec {shlex.join(enter)} {command}\n")
    script.chmod(0o755)

Path("/proc/sys/kernel/hostname").write_text(POD)
(files / "hosts").write_text(f"127.0.0.1 localhost\n{ADDRESS} {POD}.{stateful['serviceName']}.default.svc.cluster.local {POD}\n")
server = re.search("nameserver .*", Path("/etc/resolv.conf").read_text())[0]
(files / "resolv.conf").write_text(f"search default.svc.cluster.local svc.cluster.local cluster.local\n{server}\noptions ndots:5\n")
for file in files.iterdir():
    mount("--bind", file, Path("/etc") / file.name)
for path, source in ("/opt/emqx", DIR / "image"), ("/run/secrets/kubernetes.io/serviceaccount", DIR / "account"):
    # The host has no such folder.
    mount("-t", "tmpfs", "none", Path(path).parents[-2])
    Path(path).mkdir(parents=True)
    if source.name == "image" or spec["automountServiceAccountToken"]:
        mount("--bind", "-o", "ro", source, path)
for entry in container["volumeMounts"]:
    path = volume(entry["name"]) / entry.get("subPath", "")
    path.mkdir(exist_ok=True)
    shutil.chown(path, group=pod_rights["fsGroup"])
    path.chmod(0o2775)
    Path(entry["mountPath"]).mkdir(exist_ok=True)
    mount("--bind", path, entry["mountPath"])
if rights["readOnlyRootFilesystem"]:
    mount("-o", "remount,bind,ro", "/")
os.chdir("/opt/emqx")
os.execvp("setpriv", [*enter, "/opt/emqx/docker-entrypoint.sh", *container.get("args", ["/opt/emqx/bin/emqx", "foreground"])])
