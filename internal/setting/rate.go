package setting

import (
	"fmt"
	"reflect"
	"strconv"
)

// The bounds of a rate other than 0. The lowest is less than one event a day.
const (
	minRate = 0.00001
	maxRate = 1e9
)

// Rate declares a number of events per second, which may be a fraction. It defaults to 0.
func (s *Section) Rate(name string, field *float64, help string) *Key {
	return s.add(name, field, 0.0, help)
}

func setRate(field reflect.Value, v any) error {
	rate, err := strconv.ParseFloat(fmt.Sprint(v), 64)
	if err != nil {
		return fmt.Errorf("%s is not a number: write the rate per second, like 20, or 0.5 for 30 a minute", literal(v))
	}
	field.SetFloat(rate)
	return nil
}

func checkRate(rate float64) error {
	inRange := rate >= minRate && rate <= maxRate // false for NaN
	if rate == 0 || inRange {
		return nil
	}
	return fmt.Errorf("%v is not 0, or between %s and %s", rate, formatRate(minRate), formatRate(maxRate))
}

func formatRate(rate float64) string { return strconv.FormatFloat(rate, 'f', -1, 64) }
