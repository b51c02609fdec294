package wab_test

import (
	"github.com/weir-agent/weir/wab/internal/ledgertest"
	"github.com/weir-agent/weir/wab/record"
)

// Nearly every test of this package uses the ledger, so it has short names here.
type Ledger = ledgertest.Ledger

var (
	ReadAll = ledgertest.ReadAll
	Recover = ledgertest.Recover
	Reopen  = ledgertest.Reopen
)

func NewLedger() *Ledger { return ledgertest.New(sourceOf) }

// sourceOf derives a source from the payload length, so that all sources get used.
func sourceOf(payloads [][]byte) (s record.Source) {
	if len(payloads) > 0 {
		if s = record.Source(len(payloads[0])); s%3 > 0 || *packing != "wide" { // the others are mostly wide
			s &= record.MaxSource
		}
	}
	return s
}
