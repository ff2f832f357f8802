package main

import (
	"bytes"
	"encoding/json"
	"math/rand"
	"os"
	"reflect"
	"time"

	"k8s.io/apimachinery/pkg/api/resource"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/runtime/serializer/cbor"
	"k8s.io/apimachinery/pkg/runtime/serializer/protobuf"
	"k8s.io/apimachinery/pkg/util/intstr"
	"k8s.io/client-go/kubernetes/scheme"
)

// A filler sets every field of an object. Each number is a probability.
type filler struct {
	*rand.Rand
	absent, zero float64
}

func printSamples() {
	random := rand.New(rand.NewSource(1))
	fillers := []filler{{random, 0, 0}, {random, 0, 1}, {random, 1, 1}, {random, 0.3, 0.3}, {random, 0.5, 0.5}}
	codec, output := protobuf.NewSerializer(scheme.Scheme, scheme.Scheme), json.NewEncoder(os.Stdout)
	for _, kind := range kinds() {
		for _, filler := range fillers {
			value := reflect.New(kind.goType)
			filler.fill(value.Elem())
			object := value.Interface().(runtime.Object)
			object.GetObjectKind().SetGroupVersionKind(kind.GroupVersionKind)
			var inProtobuf, inCBOR bytes.Buffer
			check(codec.Encode(object, &inProtobuf))
			// The API server also returns what it has read back from storage.
			stored, _, err := codec.Decode(inProtobuf.Bytes(), nil, nil)
			check(err)
			check(cbor.NewSerializer(scheme.Scheme, scheme.Scheme).Encode(stored, &inCBOR))
			check(output.Encode(map[string]any{"protobuf": inProtobuf.Bytes(), "cbor": inCBOR.Bytes(), "json": stored}))
		}
	}
}

func (f filler) fill(value reflect.Value) {
	isZero := f.Float64() < f.zero
	if special := f.special(value.Interface()); special != nil {
		if !isZero {
			value.Set(reflect.ValueOf(special))
		}
		return
	}
	switch kind := value.Kind(); {
	case kind == reflect.Struct:
		for i := range value.NumField() {
			if isStored(value.Type().Field(i)) {
				f.fill(value.Field(i))
			}
		}
	case kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map:
		if f.Float64() >= f.absent {
			f.fillContainer(value, isZero)
		}
	case isZero:
	case kind == reflect.String:
		value.SetString([]string{"web", "größe", "two\nlines"}[f.Intn(3)])
	case kind == reflect.Bool:
		value.SetBool(true)
	case value.CanInt():
		value.SetInt(int64(f.Uint64()))
	default:
		value.SetUint(f.Uint64())
	}
}

func (f filler) fillContainer(value reflect.Value, isZero bool) {
	element := reflect.New(value.Type().Elem())
	f.fill(element.Elem())
	switch {
	case value.Kind() == reflect.Pointer:
		value.Set(element)
	case value.Kind() == reflect.Map:
		value.Set(reflect.MakeMap(value.Type()))
		value.SetMapIndex(reflect.ValueOf("key").Convert(value.Type().Key()), element.Elem())
	case isZero && element.Elem().Kind() == reflect.Uint8:
		value.SetBytes([]byte{})
	default:
		value.Set(reflect.Append(value, element.Elem()))
		if f.Intn(4) == 0 {
			f.fillContainer(value, false)
		}
	}
}

// special returns a value for a type that has a custom encoding, and nil for any other type.
func (f filler) special(example any) any {
	at := time.Unix(f.Int63n(1<<32), f.Int63n(1e6)*1e3)
	switch example.(type) {
	case metav1.Time:
		return metav1.NewTime(at)
	case metav1.MicroTime:
		return metav1.NewMicroTime(at)
	case metav1.FieldsV1:
		return metav1.FieldsV1{Raw: []byte(`{"f:spec":{}}`)}
	case runtime.RawExtension:
		return runtime.RawExtension{Raw: []byte(`{"a":[1,1.5,0.1,1234.5678901234567,null]}`)}
	case resource.Quantity:
		return resource.MustParse("1500m")
	case intstr.IntOrString:
		return []intstr.IntOrString{intstr.FromInt32(-80), intstr.FromString("25%"), intstr.FromString("")}[f.Intn(3)]
	}
	return nil
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}
