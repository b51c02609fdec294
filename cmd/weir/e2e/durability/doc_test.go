// Package durability tests that acked records survive kills, failing disks, rotations and upgrades.
package durability
