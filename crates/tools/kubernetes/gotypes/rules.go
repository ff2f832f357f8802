package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

const header = `# Generated in ../gotypes by: go run . rules
# How Kubernetes' JSON differs from its protobuf schema. Only the Go types have these facts.
# [PACKAGE API-VERSION], then one line per message, with field numbers:
#   N       a zero value is left out
#   N?      an absent value is null
#   N^      the field's members belong to the enclosing object
#   N=NAME  the name cannot be derived from the schema
`

// Such a name survives the conversion to snake case and back.
var regularName = regexp.MustCompile(`^[a-z][a-z0-9]*([A-Z][a-z0-9]+)*$`)

// The rules of each message, by package.
type rules map[string]map[string][]string

func printRules() {
	found, apiVersions := rules{}, map[string]string{}
	for _, kind := range kinds() {
		apiVersions[kind.goType.PkgPath()] = " " + kind.GroupVersion().String()
		found.visit(kind.goType)
	}
	fmt.Print(header)
	for _, path := range slices.Sorted(maps.Keys(found)) {
		fmt.Printf("[%s%s]\n", strings.TrimPrefix(path, "k8s.io/"), apiVersions[path])
		for _, name := range slices.Sorted(maps.Keys(found[path])) {
			if words := found[path][name]; len(words) > 0 {
				fmt.Println(name, strings.Join(words, " "))
			}
		}
	}
}

func (found rules) visit(goType reflect.Type) {
	switch goType.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		found.visit(goType.Elem())
	case reflect.Struct:
		// Types with a custom JSON encoding are handled in src/protobuf.rs.
		if goType.Implements(reflect.TypeFor[json.Marshaler]()) {
			return
		}
		if found[goType.PkgPath()] == nil {
			found[goType.PkgPath()] = map[string][]string{}
		}
		messages := found[goType.PkgPath()]
		if _, ok := messages[goType.Name()]; ok {
			return
		}
		messages[goType.Name()] = nil
		for i := range goType.NumField() {
			if field := goType.Field(i); isStored(field) {
				messages[goType.Name()] = append(messages[goType.Name()], fieldRules(field)...)
				found.visit(field.Type)
			}
		}
	}
}

func isStored(field reflect.StructField) bool {
	return strings.Contains(field.Tag.Get("protobuf"), ",")
}

func fieldRules(field reflect.StructField) []string {
	protoTag, jsonTag := strings.Split(field.Tag.Get("protobuf"), ","), strings.Split(field.Tag.Get("json"), ",")
	number, name, options := protoTag[1], jsonTag[0], jsonTag[1:]
	if name == "" && field.Anonymous {
		return []string{number + "^"}
	}
	if name == "" {
		name = field.Name
	}
	var words []string
	if !regularName.MatchString(name) || !slices.Contains(protoTag, "name="+name) {
		words = append(words, number+"="+name)
	}
	omitsZero := slices.Contains(options, "omitzero")
	omitsEmpty := omitsZero || slices.Contains(options, "omitempty")
	switch kind := field.Type.Kind(); kind {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		isBytes := kind == reflect.Slice && field.Type.Elem().Kind() == reflect.Uint8
		if !omitsEmpty {
			words = append(words, number+"?")
		} else if isBytes {
			words = append(words, number)
		}
	default:
		if omitsZero || omitsEmpty && kind != reflect.Struct {
			words = append(words, number)
		}
	}
	return words
}
