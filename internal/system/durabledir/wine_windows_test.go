package durabledir_test

import _ "github.com/weir-agent/weir/internal/test/wine" // for t.TempDir
