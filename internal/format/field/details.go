package field

import (
	"encoding/base64"

	"github.com/tidwall/gjson"
)

// Places lists the builtin fields that say where a line or an item was written.
var Places = [...]struct {
	Name string
	// Attribute is OpenTelemetry's name. It describes the resource, or else the log record.
	Attribute  string
	OfResource bool
}{
	{"namespace", "k8s.namespace.name", true},
	{"pod", "k8s.pod.name", true},
	{"container", "k8s.container.name", true},
	{"service", "service.name", true},
	{"file", "log.file.path", false},
	{"stream", "log.iostream", false},
}

// details is record.Record.Details, parsed.
type details struct {
	all           gjson.Result
	time, message string
	places        [len(Places)]string
}

func (r *Record) described() *details {
	if !r.hasDetails && r.Details != nil {
		r.hasDetails = true
		r.details.parse(r.Details)
	}
	return &r.details
}

func (d *details) parse(object []byte) {
	d.all = gjson.ParseBytes(object)
	for key, value := range d.all.ForEach {
		switch key.Str {
		case "time":
			d.time = value.Str
		case "line", "message", "body":
			d.message = TextOf(value)
		case "line_base64": // it follows line
			exact, _ := base64.StdEncoding.DecodeString(value.Str) // the file source has encoded it
			d.message = string(exact)
		case "resource", "attributes":
			d.parseAttributes(value)
		}
		for i := range Places {
			if Places[i].Name == key.Str {
				d.places[i] = value.Str
			}
		}
	}
}

func (d *details) parseAttributes(attributes gjson.Result) {
	for key, value := range attributes.ForEach {
		for i := range Places {
			if Places[i].Attribute == key.Str && len(value.Str) <= maxNameBytes {
				d.places[i] = value.Str
			}
		}
	}
}

// Place returns the one of Places with that name, or "" if the record lacks it.
func (r *Record) Place(name string) string {
	if r.Details == nil {
		return ""
	}
	d := r.described()
	for i := range Places {
		if Places[i].Name == name {
			return d.places[i]
		}
	}
	return ""
}

// TimeAndPlaces returns a line's record.Record.Details without the line. It leaves out each member that would
// make the object longer than limit.
func TimeAndPlaces(details []byte, limit int) []byte {
	object := append(make([]byte, 0, min(len(details), limit)), '{')
	for key, value := range gjson.ParseBytes(details).ForEach {
		fits := len(object)+len(key.Raw)+len(value.Raw)+len(",:}") <= limit
		if !fits || !isTimeOrPlace(key.Str) {
			continue
		}
		if len(object) > 1 {
			object = append(object, ',')
		}
		object = append(object, key.Raw...)
		object = append(object, ':')
		object = append(object, value.Raw...)
	}
	return append(object, '}')
}

func isTimeOrPlace(name string) bool {
	for i := range Places {
		if Places[i].Name == name {
			return true
		}
	}
	return name == "time"
}
