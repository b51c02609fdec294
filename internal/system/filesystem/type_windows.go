package filesystem

import (
	"strings"

	"golang.org/x/sys/windows"
)

func typeOf(path string) (Type, error) {
	name, err := windows.UTF16PtrFromString(path)
	if err != nil {
		return "", err
	}
	volume := make([]uint16, windows.MAX_LONG_PATH)
	if err := windows.GetVolumePathName(name, &volume[0], uint32(len(volume))); err != nil {
		return "", err
	}
	if windows.GetDriveType(&volume[0]) == windows.DRIVE_REMOTE { // which reports the server's file system
		return "smbfs", nil
	}
	system := make([]uint16, windows.MAX_PATH+1)
	err = windows.GetVolumeInformation(&volume[0], nil, 0, nil, nil, nil, &system[0], uint32(len(system)))
	return Type(strings.ToLower(windows.UTF16ToString(system))), err
}

// mountCaveat returns "", because Windows has no overlays.
func mountCaveat(string) string { return "" }

// readLayers returns nil, because Windows has no mount namespaces.
func readLayers() []layer { return nil }
