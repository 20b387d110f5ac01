"""Kubernetes on one node: a real control plane, kubelet, containerd, kube-proxy and CoreDNS."""

from __future__ import annotations

import json
import secrets
import shutil
from collections.abc import Iterator
from contextlib import contextmanager

from tests.containers import downloads, images
from tests.containers.manual import Terminal
from tests.containers.node import ADDRESS, Node
from tests.containers.progress import say, wait_for

_KEYS = "/etc/kubernetes"
_LOGIN = f"{_KEYS}/kubeconfig"
_PODS = "10.244.0.0/24"
#: A volume is never used twice, so these have to suffice for all scenarios.
_VOLUMES = 80

_CONTAINERD = f"""
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{images.PAUSE}"
restrict_oom_score_adj = true
disable_apparmor = true
disable_hugetlb_controller = true
cni.bin_dir = "/usr/lib/cni"
"""
_BRIDGE = {
    "type": "bridge",
    "isDefaultGateway": True,
    "hairpinMode": True,
    "ipam": {"type": "host-local", "subnet": _PODS},
}
_KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    # Otherwise the kubelet exits, since it cannot change the settings of the host's kernel.
    "featureGates": {"KubeletInUserNamespace": True},
    "containerRuntimeEndpoint": "unix:///run/containerd/containerd.sock",
    "address": ADDRESS,
    "cgroupDriver": "cgroupfs",
    "failCgroupV1": False,
    "failSwapOn": False,
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "oomScoreAdj": 0,
    "maxOpenFiles": 20000,
    "clusterDNS": [ADDRESS],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    "localStorageCapacityIsolation": False,
    "imageGCHighThresholdPercent": 100,
    "evictionHard": {"memory.available": "100Mi"},
}
#: It caches for as long as kubeadm's does, and forwards nothing.
_COREFILE = f"""
cluster.local {{
  bind {ADDRESS}
  kubernetes cluster.local {{
    kubeconfig {_LOGIN}
    ttl 30
  }}
  cache 30
}}
. {{
  bind {ADDRESS}
  template ANY ANY {{
    rcode NXDOMAIN
  }}
}}
"""
_API_SERVER = (
    f"kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address {ADDRESS} "
    f"--advertise-address {ADDRESS} --service-cluster-ip-range 10.96.0.0/24 "
    f"--tls-cert-file {_KEYS}/api.crt --tls-private-key-file {_KEYS}/api.key "
    f"--token-auth-file {_KEYS}/tokens.csv --authorization-mode RBAC "
    f"--service-account-key-file {_KEYS}/sa.key --service-account-signing-key-file {_KEYS}/sa.key "
    f"--service-account-issuer https://{ADDRESS}:6443 --kubelet-preferred-address-types InternalIP"
)
_ALONE = f"--kubeconfig {_LOGIN} --leader-elect=false --secure-port 0"
_DAEMONS = (
    (
        f"kube-controller-manager {_ALONE} --service-account-private-key-file {_KEYS}/sa.key "
        f"--root-ca-file {_KEYS}/api.crt"
    ),
    f"kube-scheduler {_ALONE}",
    f"kubelet --kubeconfig {_LOGIN} --config {_KEYS}/kubelet.json --node-ip {ADDRESS}",
    (
        f"kube-proxy --kubeconfig {_LOGIN} --cluster-cidr {_PODS} --oom-score-adj 0 "
        "--conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 "
        "--conntrack-tcp-timeout-close-wait 0"
    ),
    f"coredns -conf {_KEYS}/Corefile",
)


def _configure(node: Node) -> None:
    token = secrets.token_hex()
    network = {"cniVersion": "1.0.0", "name": "pods", "plugins": [_BRIDGE]}
    node.write("/etc/containerd/config.toml", _CONTAINERD)
    node.write("/etc/cni/net.d/10.conflist", json.dumps(network))
    node.write(f"{_KEYS}/kubelet.json", json.dumps(_KUBELET))
    node.write(f"{_KEYS}/Corefile", _COREFILE)
    node.write(f"{_KEYS}/tokens.csv", f"{token},admin,admin,system:masters\n")
    node.run(f"""
        cd {_KEYS}
        openssl genrsa -out sa.key
        openssl req -x509 -newkey rsa:2048 -nodes -keyout api.key -out api.crt -subj /CN=api \\
            -addext subjectAltName=IP:{ADDRESS},IP:10.96.0.1
        kubectl config set-cluster test --server https://{ADDRESS}:6443 \\
            --certificate-authority api.crt --embed-certs
        kubectl config set-credentials admin --token {token}
        kubectl config set-context test --cluster test --user admin
        kubectl config use-context test
        cp ~/.kube/config {_LOGIN}""")


def _add_volumes(node: Node) -> None:
    """The volumes are ``local``, because ``hostPath`` ignores ``fsGroup``."""
    default = {"storageclass.kubernetes.io/is-default-class": "true"}
    items = [
        {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": "local", "annotations": default},
            "provisioner": "kubernetes.io/no-provisioner",
            "volumeBindingMode": "WaitForFirstConsumer",
        }
    ]
    here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "Exists"}]}
    for number in range(_VOLUMES):
        (node.state / f"lib/volumes/{number}").mkdir(parents=True)
        spec = {
            "storageClassName": "local",
            "capacity": {"storage": "10Gi"},
            "accessModes": ["ReadWriteOnce"],
            "local": {"path": f"/var/lib/volumes/{number}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}},
        }
        name = {"name": f"volume-{number}"}
        items.append(
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": name, "spec": spec}
        )
    node.write("/tmp/volumes", json.dumps({"apiVersion": "v1", "kind": "List", "items": items}))
    node.run("kubectl create -f /tmp/volumes")


@contextmanager
def kubernetes_node() -> Iterator[Node]:
    """A new cluster with the images of ``images.ARCHIVE``."""
    downloads.kubernetes()
    node = Node("kubernetes", has_own_users=True)
    shutil.rmtree(node.state / "lib", ignore_errors=True)
    with node:
        _configure(node)
        node.daemon("containerd")
        node.daemon("etcd --data-dir /var/lib/etcd --unsafe-no-fsync")
        node.daemon(_API_SERVER)
        wait_for(lambda: node.succeeds("ctr version"), "containerd")
        node.run(f"ctr -n k8s.io images import /cache/{images.ARCHIVE.name}")
        wait_for(lambda: node.succeeds("kubectl get --raw /readyz"), "the API server")
        for each in _DAEMONS:
            node.daemon(each)
        _add_volumes(node)
        wait_for(lambda: node.succeeds("kubectl wait --for condition=Ready node/node1"), "the node")
        say(node.run("kubectl get nodes -o wide --no-headers"))
        yield node


@contextmanager
def namespace(node: Node, name: str) -> Iterator[Terminal]:
    """A terminal in which ``kubectl`` uses a new namespace."""
    node.run(f"kubectl create namespace {name}")
    node.run(f"kubectl config set-context --current --namespace {name}")
    node.run("kubectl wait --for create --timeout 5m serviceaccount/default")
    try:
        yield Terminal(node)
    finally:
        node.attempt("kubectl get pods,pvc,events -o wide")
        node.attempt(
            "for pod in $(kubectl get pods -o name); do "
            "kubectl logs --all-containers --prefix --tail 200 $pod || true; done"
        )
        node.run("kubectl delete statefulsets,deployments --all --cascade=orphan")
        node.run(
            f"kubectl delete replicasets,pods --all --now; kubectl delete ns {name} --wait=false"
        )
