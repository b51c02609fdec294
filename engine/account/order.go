package account

import "github.com/weir-agent/weir/drain"

// KeepsOrder reports whether a sink must have earlier letters before it sends later records.
func KeepsOrder(o drain.Options) bool { return o.OrderKey != "" || o.NeverOvertake }

// DeadBlocksKey reports whether a dead letter holds back the later records of its key.
func DeadBlocksKey(o drain.Options) bool { return o.OrderKey != "" && o.NeverOvertake }
