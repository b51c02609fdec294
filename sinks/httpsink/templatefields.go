package httpsink

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"text/template"
	"text/template/parse"

	"github.com/tidwall/gjson"

	"github.com/weir-agent/weir/internal/format/field"
)

// This file has the function field of a template, as in {{json (field "header.type")}}.
//
// A template's functions do not know the record, so each call is rewritten to one of templateRecord.Field. The name must
// be a constant, because a source may store only the fields that some sink reads.

var (
	errFieldCall = errors.New(`field takes one name in quotes, as in {{json (field "header.type")}}`)
	// strayField matches a field in the notation of the other settings, which a template would send as it stands.
	strayField = regexp.MustCompile(`\{(header\.[\w-]+|event_id)(\|[^{}]*)?\}`)
)

// TemplateFields returns the fields that the template in Record reads, each in braces.
func (o *Options) TemplateFields() (names []string) {
	_, fields, _ := parseTemplate(o.Record) // Check reports the error
	for name := range fields {
		names = append(names, inBraces(name))
	}
	return names
}

func inBraces(name string) string {
	if strings.HasPrefix(name, "{") {
		return name
	}
	return "{" + name + "}"
}

// parseTemplate also returns the fields that the template reads, by their names as they are written.
func parseTemplate(text string) (*template.Template, fieldCalls, error) {
	standIn := template.FuncMap{"field": func(string) any { return nil }}
	t, err := template.New("record").Funcs(templateFuncs).Funcs(standIn).Option("missingkey=error").Parse(text)
	if err != nil {
		return nil, nil, err
	}
	fields := fieldCalls{}
	for _, each := range t.Templates() {
		if err := fields.rewrite(each.Root); err != nil {
			return nil, nil, err
		}
	}
	return t, fields, nil
}

type fieldCalls map[string]field.Template

// rewrite finds and rewrites the calls of field in some nodes.
func (c fieldCalls) rewrite(nodes ...parse.Node) (err error) {
	for _, node := range nodes {
		switch n := node.(type) {
		case *parse.ListNode:
			if n != nil {
				err = c.rewrite(n.Nodes...)
			}
		case *parse.PipeNode:
			for i := 0; n != nil && i < len(n.Cmds) && err == nil; i++ {
				err = c.rewriteCommand(n.Cmds[i])
			}
		case *parse.ActionNode:
			err = c.rewrite(n.Pipe)
		case *parse.TemplateNode:
			err = c.rewrite(n.Pipe)
		case *parse.ChainNode:
			err = c.rewrite(n.Node)
		case *parse.IfNode:
			err = c.rewrite(n.Pipe, n.List, n.ElseList)
		case *parse.RangeNode:
			err = c.rewrite(n.Pipe, n.List, n.ElseList)
		case *parse.WithNode:
			err = c.rewrite(n.Pipe, n.List, n.ElseList)
		case *parse.IdentifierNode:
			if n.Ident == "field" {
				err = errFieldCall
			}
		case *parse.TextNode:
			if stray := strayField.Find(n.Text); stray != nil {
				err = fmt.Errorf(`%s would be sent as it stands: write {{field %q}}`, stray, stray[1:len(stray)-1])
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c fieldCalls) rewriteCommand(cmd *parse.CommandNode) error {
	function, isFunction := cmd.Args[0].(*parse.IdentifierNode)
	name, hasName := cmd.Args[len(cmd.Args)-1].(*parse.StringNode)
	if !isFunction || function.Ident != "field" || len(cmd.Args) != 2 || !hasName {
		return c.rewrite(cmd.Args...)
	}
	t, err := field.Parse(inBraces(name.Text))
	c[name.Text] = t
	cmd.Args[0] = &parse.VariableNode{NodeType: parse.NodeVariable, Pos: function.Pos, Ident: []string{"$", "Field"}}
	return err
}

// rawJSON is a value other than a string, as the record has it.
type rawJSON string

func (r rawJSON) MarshalJSON() ([]byte, error) { return []byte(r), nil }

// Field returns the value of a field that the template names.
func (t templateRecord) Field(name string) (any, error) {
	switch v := t.record.Value(t.settings.templateFields[name], false); v.Type {
	case gjson.Null:
		if t.settings.showsNames {
			return inBraces(name), nil
		}
		return nil, fmt.Errorf("%s is missing or null", inBraces(name))
	case gjson.String:
		return v.Str, nil
	default:
		return rawJSON(v.Raw), nil
	}
}
