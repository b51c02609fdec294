package ownership

import (
	"strings"
	"testing"

	"golang.org/x/sys/windows"
)

// Wine keeps only a mode for a file, so the lists that Windows gives its directories are tested as text.
func TestWhatAListGrantsToOthers(t *testing.T) {
	private, err := Private()
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]struct{ trusted, read, write bool }{
		private.SecurityDescriptor.String():                        {trusted: true},
		"O:BAD:(A;OICI;FA;;;SY)(A;OICI;FA;;;BA)(A;OICIIO;GA;;;CO)": {trusted: true},
		"O:BAD:(D;;FA;;;WD)":                                       {trusted: true},
		"O:SYD:(A;OICI;0x1200a9;;;BU)":                             {trusted: true, read: true},
		"O:BAD:(A;;FA;;;BA)(A;ID;0x1301bf;;;AU)":                   {trusted: true, read: true, write: true},
		"O:BAD:(A;;WD;;;BU)":                                       {trusted: true, write: true},
		"O:WD":                                                     {read: true, write: true},
		"O:BAD:(A;;FA;;;S-1-5-80-1-2-3-4-5)(A;;FA;;;LS)":           {trusted: true},
		"O:BAD:(A;;FA;;;S-1-5-80-0)":                               {trusted: true, read: true, write: true},
		"O:BAD:(A;;FA;;;S-1-5-21-1-2-3-513)":                       {trusted: true, read: true, write: true},
		"O:BGD:(A;;FA;;;SY)":                                       {},
	} {
		descriptor, err := windows.SecurityDescriptorFromString(text)
		if err != nil {
			t.Fatal(text, err)
		}
		a, err := parseAccess(descriptor)
		read, write := a.others&readRights != 0, a.others&writeRights != 0
		if err != nil || a.ownerTrusted != want.trusted || read != want.read || write != want.write {
			t.Errorf("%s: got %+v, %v, want %+v", text, a, err, want)
		}
	}
}

// An installer has given a service's account access to a directory, and an administrator runs the program.
func TestARunByAnotherAccountDoesNotLockOutTheService(t *testing.T) {
	const service = "S-1-5-21-1-2-3-1005"
	installed, err := windows.SecurityDescriptorFromString("O:BAD:(D;;FA;;;BG)(A;OICI;0x1301bf;;;" + service + ")" +
		"(A;OICIID;FA;;;BA)(A;OICIID;0x1301bf;;;AU)(A;OICIIOID;GR;;;BU)")
	if err != nil {
		t.Fatal(err)
	}
	before, err := parseAccess(installed)
	if err != nil {
		t.Fatal(err)
	}
	repaired, err := before.withoutBroadGroups()
	if err != nil {
		t.Fatal(err)
	}
	created, err := before.forNewFile()
	if err != nil {
		t.Fatal(err)
	}
	for _, descriptor := range []*windows.SECURITY_DESCRIPTOR{repaired, created.SecurityDescriptor} {
		text := descriptor.String()
		after, err := parseAccess(descriptor)
		keepsService := len(after.sharers) == 1 && after.sharers[0] == service
		hasBroadGroup := after.others != 0 || strings.Contains(text, ";BU)")
		if err != nil || !keepsService || hasBroadGroup || !strings.Contains(text, ";BA)") {
			t.Errorf("got %s, %v", text, err)
		}
	}
	if text := repaired.String(); !strings.Contains(text, "(D;") {
		t.Errorf("a denial is gone: %s", text)
	}
}
