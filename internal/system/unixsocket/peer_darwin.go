package unixsocket

import "golang.org/x/sys/unix"

func peer(fd int) (Credentials, error) {
	cred, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return Credentials{}, err
	}
	c := Credentials{UID: cred.Uid}
	if cred.Ngroups > 0 {
		c.GID = cred.Groups[0]
	}
	return c, nil
}

// peerGroups returns the groups that the peer had when it connected.
func peerGroups(fd int) []uint32 {
	cred, err := unix.GetsockoptXucred(fd, unix.SOL_LOCAL, unix.LOCAL_PEERCRED)
	if err != nil {
		return nil
	}
	return cred.Groups[:cred.Ngroups]
}
