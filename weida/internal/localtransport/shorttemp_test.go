package localtransport

import _ "github.com/weir-agent/weir/internal/test/shorttemp" // the tests open Unix sockets
