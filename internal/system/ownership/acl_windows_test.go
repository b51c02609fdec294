package ownership

import (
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
