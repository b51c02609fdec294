package cli

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash"
	"io"

	weir "github.com/weir-agent/weir/clients/go"
)

// proof is the position that push --name stores with a record: docs/spec/format.md, "The position of a push".
type proof struct {
	records uint64
	refused uint64 // the name's count when the run began; it rises if weir lacks one of these records
	sum     string // of those records
	before  string // of all but the last, if that was cut; otherwise empty
}

const (
	proofVersion = 1
	proofSumAt   = 1 + 8 + 8
	proofBytes   = proofSumAt + sha256.Size
)

func (p proof) encode() string {
	b := append(make([]byte, 0, proofSumAt), proofVersion)
	b = binary.LittleEndian.AppendUint64(b, p.records)
	b = binary.LittleEndian.AppendUint64(b, p.refused)
	return string(b) + p.sum + p.before
}

// parseProof returns the zero proof, which covers no record, for any other position.
func parseProof(position string) proof {
	if len(position) < proofBytes || position[0] != proofVersion {
		return proof{}
	}
	return proof{
		records: binary.LittleEndian.Uint64([]byte(position[1:])),
		refused: binary.LittleEndian.Uint64([]byte(position[9:])),
		sum:     position[proofSumAt:proofBytes],
		before:  position[proofBytes:],
	}
}

// prover hashes the records of an input from its start.
type prover struct {
	proof
	hash    hash.Hash
	scratch [sha256.Size]byte

	longest      uint64 // the number of the longest record
	longestBytes int
}

func newProver(refused uint64) *prover {
	return &prover{proof: proof{refused: refused}, hash: sha256.New()}
}

// add extends the proof by the input's current record.
func (p *prover) add(in *input) {
	p.before = ""
	if in.cut {
		p.before = p.sum
	}
	p.hash.Write(binary.LittleEndian.AppendUint32(p.scratch[:0], uint32(len(in.record()))))
	p.hash.Write(in.record())
	p.sum = string(p.hash.Sum(p.scratch[:0]))
	p.records++
	if len(in.record()) > p.longestBytes {
		p.longest = p.records
		p.longestBytes = len(in.record())
	}
}

// namedPush finds where an input continues what weir has under a name.
//
//	weir has                                               push
//	nothing                                                sends all
//	the hash of the input's first n records                skips n
//	that of the first n - 1, and then a cut record         skips n - 1, and says so
//	either, except for refused records; with --keep-going  skips as many, and fails with the gap
//	only a count n from version 1.1.0; the input has n     skips n, says so, and stores their hash
//	anything else                                          sends all, and says so
type namedPush struct {
	name      string
	producer  *weir.Producer
	in        *input
	notices   io.Writer
	keepGoing bool

	prover  *prover
	missing uint64 // skipped records that weir lacks
	gap     error  // reports them
}

// position returns the position of the input's current record.
func (n *namedPush) position() string {
	if n.name == "" {
		return ""
	}
	n.prover.add(n.in)
	return n.prover.encode()
}

// resume names the producer, and reads past the records that weir has. It returns their number.
func (n *namedPush) resume(ctx context.Context) (skipped uint64, err error) {
	n.in.keep()
	if !n.in.next() {
		return 0, nil
	}
	n.in.again = true
	// With the first record in the name, inputs that begin differently do not replace each other's progress.
	first := sha256.Sum256(n.in.record())
	name := fmt.Sprintf("%s %x", n.name, first[:16])
	at, err := n.producer.ResumePosition(ctx, name)
	if err != nil {
		return 0, err
	}
	n.prover = newProver(at.Refused)
	switch {
	case at.Last == 0:
		n.in.release()
		return 0, nil
	case at.Position == "":
		return n.takeOver(ctx, at.Last)
	}
	stored := parseProof(at.Position)
	if stored.records == 0 {
		return 0, n.startOver()
	}
	hasGap := stored.refused != at.Refused
	if hasGap && !n.keepGoing {
		fmt.Fprintln(n.notices, "weir lacks records that were refused or lost in an earlier run")
		return 0, n.startOver()
	}
	skipped, err = n.verify(stored)
	if hasGap && skipped > 0 {
		n.keepGap(stored, at.Refused-stored.refused)
	}
	return skipped, err
}

// keepGap reports the records that weir lacks. New positions keep the stored count, so later runs see the gap too.
func (n *namedPush) keepGap(stored proof, missing uint64) {
	n.prover.refused = stored.refused
	n.missing = min(missing, n.prover.records)
	n.gap = fmt.Errorf("weir lacks %d of the first %d records, refused or lost in an earlier run; the longest is "+
		"record %d, with %d bytes: push what is missing separately, or raise socket.max_payload_bytes and run "+
		"without --keep-going to send the whole input again", n.missing, n.prover.records, n.prover.longest,
		n.prover.longestBytes)
}

// readTo hashes the input up to that many records, and reports whether it has them.
func (n *namedPush) readTo(records uint64) bool {
	for n.prover.records < records && n.in.next() {
		n.prover.add(n.in)
	}
	return n.prover.records == records
}

func (n *namedPush) verify(stored proof) (skipped uint64, err error) {
	n.readTo(stored.records - 1)
	onlyCutDiffers := stored.before != "" && n.prover.sum == stored.before
	n.readTo(stored.records)
	switch {
	case n.prover.sum == stored.sum:
		n.in.release()
		return stored.records, nil
	case !onlyCutDiffers:
		return 0, n.startOver()
	}
	fmt.Fprintf(n.notices, "record %d had no end in the last run, and has changed: weir keeps the unfinished one too\n",
		stored.records)
	if err := n.rewind(); err != nil {
		return 0, err
	}
	n.readTo(stored.records - 1)
	if n.prover.sum != stored.before {
		return 0, errors.New("--name: the input changed while it was read: run the command again")
	}
	return stored.records - 1, nil
}

func (n *namedPush) takeOver(ctx context.Context, count uint64) (skipped uint64, err error) {
	if !n.readTo(count) {
		return 0, n.startOver()
	}
	n.in.release()
	fmt.Fprintf(n.notices, "warning: weir 1.1.0 stored %d records under %q, but no hash, so only the first is "+
		"compared. If this is another input, push it under another name\n", count, n.name)
	return count, n.producer.SetPosition(ctx, n.prover.encode())
}

func (n *namedPush) startOver() error {
	if err := n.rewind(); err != nil {
		return err
	}
	fmt.Fprintf(n.notices, "this input does not continue what weir has under %q, so all of it is sent: records "+
		"that are in both are stored twice\n", n.name)
	return nil
}

func (n *namedPush) rewind() error {
	n.prover = newProver(n.prover.refused)
	return n.in.rewind()
}
