package filesystem

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// mount is a line of mountinfo, whose format is in proc_pid_mountinfo(5).
type mount struct {
	device  string
	kind    Type
	options []string // of the file system

	root, point string
	readOnly    bool // as a mount
}

// mountTable has the mounts in the order of mountinfo.
type mountTable []mount

func parseMounts(text string) (table mountTable) {
	const deviceField, rootField, pointField, flagsField = 2, 3, 4, 5
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		separator := slices.Index(fields, "-")
		if separator <= flagsField || separator+1 == len(fields) {
			continue
		}
		table = append(table, mount{
			device: fields[deviceField], kind: printable(fields[separator+1]),
			options: strings.Split(fields[len(fields)-1], ","),
			root:    unescape(fields[rootField]), point: unescape(fields[pointField]),
			readOnly: slices.Contains(strings.Split(fields[flagsField], ","), "ro"),
		})
	}
	return table
}

var octalEscape = regexp.MustCompile(`\\[0-3][0-7][0-7]`)

func unescape(field string) string {
	return octalEscape.ReplaceAllStringFunc(field, func(escape string) string {
		b, _ := strconv.ParseUint(escape[1:], 8, 8) // the pattern has checked it
		return string([]byte{byte(b)})
	})
}

func (table mountTable) layers() (all []layer) {
	for _, m := range table {
		protected := m.readOnly && !slices.Contains(m.options, "ro")
		all = append(all, layer{point: m.point, root: m.root, kind: m.kind, protected: protected})
	}
	return all
}

// ofDevice returns the zero mount if the table lacks the device.
func (table mountTable) ofDevice(device string) mount {
	for _, m := range table {
		if m.device == device {
			return m
		}
	}
	return mount{}
}

// caveatOf judges an overlay by its options. typeAt returns the type of the file system that has an existing path.
func caveatOf(m mount, typeAt func(path string) Type) string {
	if m.kind != "overlay" {
		return m.kind.AckCaveat()
	}
	var upper Type
	for _, option := range m.options {
		// The kernel then omits every sync, and refuses to mount that upper layer again.
		if option == "volatile" || option == "fsync=volatile" {
			return Type("tmpfs").AckCaveat()
		}
		if dir, ok := strings.CutPrefix(option, "upperdir=/"); ok {
			upper = typeAt("/" + unescape(dir))
		}
	}
	return upper.AckCaveat()
}
