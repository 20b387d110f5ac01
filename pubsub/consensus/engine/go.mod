module pubsub/consensus/engine

go 1.26

// toolchain.sum has the checksums of this version.
toolchain go1.26.12

require (
	go.etcd.io/raft/v3 v3.7.0
	google.golang.org/protobuf v1.36.11
)
