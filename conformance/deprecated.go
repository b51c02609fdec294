package conformance

// codes mirrors codes.json, the constants of weir's protocol.
type codes struct {
	WireVersion int `json:"wire_version"`
	Types       []struct {
		Number                int
		Name, Sender, Meaning string
	} `json:"types"`
	Reasons []struct {
		Number                    int
		Name, Connection, Meaning string
	} `json:"reasons"`
	ReservedReasons []int `json:"reserved_reasons"`
	Durabilities    []struct {
		Number  int
		Name    string
		Written bool
		Meaning string
	} `json:"durabilities"`
	Verdicts []struct {
		Name string
		Nack *int
	} `json:"verdicts"`
	Caps map[string]int `json:"caps"`
}

// weidaCodes mirrors weida_codes.json, the constants of weida's protocol.
type weidaCodes struct {
	WireVersion           int            `json:"wire_version"`
	Kinds                 []namedNumber  `json:"kinds"`
	Codes                 []namedNumber  `json:"codes"`
	Errors                []namedNumber  `json:"errors"`
	Levels                []namedNumber  `json:"levels"`
	FirstApplicationLevel int            `json:"first_application_level"`
	Caps                  map[string]int `json:"caps"`
}

// namedNumber is a protocol constant.
type namedNumber struct {
	Number int
	Name   string
}

// loadWeidaCodes returns weida_codes.json.
func loadWeidaCodes() (weidaCodes, error) {
	var c weidaCodes
	err := load("weida_codes", &c)
	return c, err
}

// loadCodes returns codes.json.
func loadCodes() (codes, error) {
	var c codes
	err := load("codes", &c)
	return c, err
}
