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
}

// mountTable has the mounts in the order of mountinfo.
type mountTable []mount

func parseMounts(text string) (table mountTable) {
	const deviceField = 2
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		separator := slices.Index(fields, "-")
		if separator <= deviceField || separator+1 == len(fields) {
			continue
		}
		table = append(table, mount{
			device: fields[deviceField], kind: printable(fields[separator+1]),
			options: strings.Split(fields[len(fields)-1], ","),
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
