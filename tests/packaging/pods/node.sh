#!/bin/bash
# One Kubernetes node with real pods, as an unprivileged user id inside user, mount, network, PID, IPC, UTS and cgroup namespaces.
#
#   node.sh QUORATE TOOLS WORK [SECONDS [OLD]]   as root; ends after SECONDS (1800), or when the file WORK/stop exists
#   WORK/kubectl get pods                        as soon as it has printed "ready"
#
# The program QUORATE becomes the image "quorate", and OLD, an absolute path, "last-release".
# TOOLS/bin has the programs of conda-forge's kubernetes-server, kubernetes-client and coredns. TOOLS/usr has Debian's containerd,
# runc and containernetworking-plugins (apt-get download, dpkg -x). Needs nft, ip, gcc, openssl, python3 and control groups of version 1.
# All users must be able to read the three paths. ONLY_WALLS=1 checks the isolation and starts nothing.
set -eu
OWNER=200000 NODE=10.0.0.11 NODE6=fd10::11
if [ "$1" != inside ]; then
  export Q=$(realpath "$1") T=$(realpath "$2") W=$(realpath -m "$3") LIFE=${4:-1800}
  mkdir "$W"; cp "$0" "$W/node.sh"; cd "$W"; mkdir -p lib log cni image/pause
  echo 'int pause(void); int main(void) { for (;;) pause(); }' | gcc -static -xc - -o image/pause/pause
  image() { # NAME CONFIG [TAG]
    tar -C "image/$1" -cf image/layer.tar .
    echo '{"architecture":"amd64","os":"linux","config":'"$2"',"rootfs":{"type":"layers","diff_ids":["sha256:'"$(sha256sum < image/layer.tar | cut -c-64)"'"]}}' > image/config.json
    echo '[{"Config":"config.json","RepoTags":["'"$1"':latest","'"$1:${3:-latest}"'"],"Layers":["layer.tar"]}]' > image/manifest.json
    tar -C image -cf "$1.tar" layer.tar config.json manifest.json
  }
  image pause '{"Entrypoint":["/pause"]}'
  image_of() { # NAME PROGRAM
    mkdir -p "image/$1/data"; cp "$2" "image/$1/quorate"; chown 65532:65532 "image/$1/data"
    for library in $(ldd "$2" | grep -o '/[^ ]*'); do cp -L --parents "$library" "image/$1"; done
    image "$1" '{"Entrypoint":["/quorate"],"Cmd":["serve"],"User":"65532:65532","WorkingDir":"/data","Env":["QUORATE_DATA=/data"]}' \
      "$("$2" --version | cut -d ' ' -f 2)"
  }
  image_of quorate "$Q"
  [ -z "${5:-}" ] || image_of last-release "$5"
  chown -R $OWNER:$OWNER .
  # Each new control group lies below the present one, so that all limits of the caller still hold.
  groups=()
  trap 'touch stop; wait; sleep 1; for g in "${groups[@]}"; do find "$g" -depth -type d -delete; done' EXIT
  while IFS=: read -r _ kind path; do
    kind=${kind#name=}; g=/sys/fs/cgroup/${kind:-unified}${path%/}/pods-$$; mkdir "$g"; groups+=("$g")
    case $kind in
      cpuset) cat "$g/../cpuset.cpus" > "$g/cpuset.cpus"; cat "$g/../cpuset.mems" > "$g/cpuset.mems";;
      memory) echo 2500M > "$g/memory.limit_in_bytes";;
      pids) echo 2000 > "$g/pids.max";;
    esac
    chown $OWNER "$g" "$g/cgroup.procs"
  done < <(cat /proc/self/cgroup)
  (for g in "${groups[@]}"; do echo $BASHPID > "$g/cgroup.procs"; done
   exec env -i Q="$Q" T="$T" W="$W" LIFE="$LIFE" ONLY_WALLS="${ONLY_WALLS:-}" HOME="$W" PATH="$T/bin:$T/usr/bin:$T/usr/sbin:/usr/sbin:/usr/bin" \
     setpriv --reuid $OWNER --regid $OWNER --clear-groups unshare --user \
     sh -c 'sleep 4; exec unshare --mount --net --pid --ipc --uts --cgroup --fork --kill-child --mount-proc bash node.sh inside') &
  for _ in $(seq 100); do [ "$(readlink /proc/$!/ns/user)" = "$(readlink /proc/$$/ns/user)" ] || break; sleep 0.1; done
  echo "0 $OWNER 65536" > /proc/$!/uid_map; echo "0 $OWNER 65536" > /proc/$!/gid_map; echo $! > pid
  printf '#!/bin/sh\nexec nsenter -t %s -n %s/bin/kubectl --kubeconfig %s/kubeconfig --cache-dir %s/cache "$@"\n' $! "$T" "$W" "$W" > kubectl; chmod +x kubectl
  wait $!; exit
fi

mount -t sysfs -o ro sysfs /sys; mount -t tmpfs tmpfs /sys/fs/cgroup
for kind in cpu cpuacct cpuset memory devices freezer blkio pids; do mount --mkdir -t cgroup -o $kind cgroup /sys/fs/cgroup/$kind; done
mount --mkdir -t cgroup -o none,name=systemd cgroup /sys/fs/cgroup/systemd
mount -t tmpfs tmpfs /run; mount --bind lib /var/lib; mount --bind log /var/log; mount --make-rshared /
echo "nameserver $NODE" > resolv.conf; mount --bind resolv.conf /etc/resolv.conf
hostname node; ip link set lo up; ip link add lan type bridge; ip address add $NODE/24 dev lan; ip link set lan up; ip route add 10.96.0.0/16 dev lan
ip address add $NODE6/64 dev lan nodad; ip route add fd10:96::/112 dev lan; echo 0 > /proc/sys/net/ipv6/conf/default/accept_dad
# As in most real clusters, a packet to a deleted pod gets no answer.
ip route add blackhole 10.244.0.0/24
# Nothing starts unless the kernel keeps the host out of reach. This only asks for permissions, and writes nothing.
for file in /proc/sys/vm/overcommit_memory /proc/sys/kernel/panic /proc/sys/kernel/panic_on_oops /etc /usr /sys/fs/cgroup/memory/memory.limit_in_bytes; do
  [ ! -w $file ] || { echo "$file is writable"; exit 1; }
done
[ $$ = 1 ] && [ -z "$(ip route show default)$(ip -6 route show default)$(find /sys/fs/cgroup -mindepth 2 -type d)" ] || { echo "not isolated"; exit 1; }
echo isolated; [ -z "$ONLY_WALLS" ] || exit 0

start() { local name=$1; shift; "$@" > "log/$name.log" 2>&1 & }
retry() { for _ in $(seq 200); do [ ! -e stop ] || exit; "$@" > /dev/null 2>&1 && return; sleep 2; done; "$@"; }
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=api -addext "subjectAltName=IP:$NODE,IP:10.96.0.1" -addext basicConstraints=CA:false \
  -keyout api.key -out api.crt 2> /dev/null
token=$(openssl rand -hex 16); echo "$token,admin,1,system:masters" > tokens.csv
export KUBECONFIG=$W/kubeconfig
cat > kubeconfig <<END
apiVersion: v1
kind: Config
current-context: c
clusters: [{name: c, cluster: {server: "https://$NODE:6443", certificate-authority: $W/api.crt}}]
users: [{name: u, user: {token: "$token"}}]
contexts: [{name: c, context: {cluster: c, user: u}}]
END
cat > containerd.toml <<END
version = 2
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "pause:latest"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$T/usr/lib/cni", conf_dir = "$W/cni"}
END
echo '{"cniVersion":"0.4.0","name":"pods","plugins":[{"type":"ptp","ipam":{"type":"host-local",
  "ranges":[[{"subnet":"10.244.0.0/24"}],[{"subnet":"fd10:244::/64"}]],"routes":[{"dst":"10.0.0.0/8"},{"dst":"fd10::/16"}]}}]}' > cni/pods.conflist
cat > kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
featureGates: {KubeletInUserNamespace: true}
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$NODE]
clusterDomain: cluster.local
evictionHard: {memory.available: "0%", nodefs.available: "0%", imagefs.available: "0%"}
imageGCHighThresholdPercent: 100
localStorageCapacityIsolation: false
failSwapOn: false
syncFrequency: 5s
makeIPTablesUtilChains: false
oomScoreAdj: 0
volumePluginDir: /var/lib/flex
END
printf '.:53 {\n bind %s\n kubernetes cluster.local {\n  kubeconfig %s c\n  ttl 30\n }\n cache 30\n}\n' $NODE "$KUBECONFIG" > Corefile
start store "$Q" serve --data store --bootstrap --client "unix:/run/store.sock" --etcd tcp:127.0.0.1:2379
start containerd containerd --config containerd.toml
start api kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address $NODE --advertise-address $NODE --tls-cert-file api.crt \
  --tls-private-key-file api.key --token-auth-file tokens.csv --authorization-mode RBAC --service-account-key-file api.key \
  --service-account-signing-key-file api.key --service-account-issuer https://kubernetes.default.svc \
  --service-cluster-ip-range 10.96.0.0/16,fd10:96::/112 --kubelet-preferred-address-types InternalIP
for file in *.tar; do retry ctr -n k8s.io images import "$file"; done
retry kubectl get --raw /readyz
start manager kube-controller-manager --kubeconfig kubeconfig --secure-port 0 --leader-elect=false --root-ca-file api.crt \
  --service-account-private-key-file api.key --flex-volume-plugin-dir /var/lib/flex
start scheduler kube-scheduler --kubeconfig kubeconfig --secure-port 0 --leader-elect=false
start kubelet kubelet --config kubelet.yaml --kubeconfig kubeconfig --node-ip $NODE,$NODE6
start proxy kube-proxy --kubeconfig kubeconfig --proxy-mode nftables --cluster-cidr 10.244.0.0/24,fd10:244::/64 --oom-score-adj 0 \
  --conntrack-max-per-core 0 --conntrack-tcp-timeout-established 0 --conntrack-tcp-timeout-close-wait 0
start dns coredns -conf Corefile
for i in $(seq 250); do
  mkdir -p /var/lib/volumes/$i
  echo "---
apiVersion: v1
kind: PersistentVolume
metadata: {name: v$i}
spec: {capacity: {storage: 10Gi}, accessModes: [ReadWriteOnce], local: {path: /var/lib/volumes/$i},
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}"
done | kubectl create -f - > /dev/null
retry kubectl wait --for condition=Ready node/node --timeout 1s
echo "ready after $SECONDS s"
while [ ! -e stop ] && [ $SECONDS -lt "$LIFE" ]; do sleep 1; done
