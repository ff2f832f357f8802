// Reads Kubernetes' Go types through reflection.
//
//	go run . rules     prints ../build/json_rules.txt
//	go run . samples   prints random objects of every kind, each in protobuf and in JSON
package main

import (
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/kubernetes/scheme"
)

type kind struct {
	schema.GroupVersionKind
	goType reflect.Type
}

// kinds returns the built-in kinds that have object metadata, in a fixed order.
func kinds() []kind {
	var all []kind
	for name, goType := range scheme.Scheme.AllKnownTypes() {
		if _, ok := goType.FieldByName("ObjectMeta"); ok && strings.HasPrefix(goType.PkgPath(), "k8s.io/api/") {
			all = append(all, kind{name, goType})
		}
	}
	slices.SortFunc(all, func(a, b kind) int { return strings.Compare(a.String(), b.String()) })
	return all
}

func main() {
	switch strings.Join(os.Args[1:], " ") {
	case "rules":
		printRules()
	case "samples":
		printSamples()
	default:
		fmt.Fprintln(os.Stderr, "usage: go run . rules|samples")
		os.Exit(2)
	}
}
