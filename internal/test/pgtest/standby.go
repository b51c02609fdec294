package pgtest

import "net"

// Standby copies s and starts the copy as a standby that streams from it.
func (s *Server) Standby() *Server {
	s.t.Helper()
	standby := newServer(s.t)
	_, port, _ := net.SplitHostPort(s.Address)
	standby.do("pg_basebackup", "-D", standby.data(), "-h", s.Dir, "-p", port, "-U", "weir", "--no-sync",
		"--checkpoint=fast")
	standby.Write("data/standby.signal", "")
	standby.start("primary_conninfo = 'host=" + s.Dir + " port=" + port + " user=weir'\n")
	return standby
}
