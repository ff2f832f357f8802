#!/usr/bin/env bash
# Usage: make.sh ID RECIPE. Runs a recipe made of the functions below, in an empty directory. The result is leaf.key, the
# certificates to present in chain.pem, and those to trust in trusted.pem. ID makes the CAs' names unique.
set -euo pipefail
id=$1
export CA='basicConstraints=critical,CA:TRUE'
# Certificates of OpenSSL 1.x have no key IDs unless they are asked for.
export NO_IDS='subjectKeyIdentifier=none;authorityKeyIdentifier=none'

# key NAME TYPE
key() {
    case $2 in
        rsa:*) openssl genrsa -traditional -out "$1.key" "${2#rsa:}" ;;
        ed25519 | ed448 | rsa-pss) openssl genpkey -algorithm "$2" -out "$1.key" ;;
        *) openssl ecparam -genkey -name "$2" -out "$1.key" ;;
    esac
}

# cert NAME ISSUER EXTENSIONS [OPTION...]. Semicolons separate extensions, and % stands for one within an extension.
# Without extensions, the version is 1.
cert() {
    local name=$1 issuer=$2 extensions=$3 signer=(-CA "$2.pem" -CAkey "$2.key")
    shift 3
    [ -e "$name.key" ] || key "$name" prime256v1
    [ "$name" != "$issuer" ] || signer=(-key "$name.key")
    openssl req -new -key "$name.key" -subj "${SUBJECT:-/CN=$name-$id}" -out "$name.csr"
    if [ -n "$extensions" ]; then
        openssl x509 -req -in "$name.csr" "${signer[@]}" -extfile <(tr ';%' '\n;' <<< "$extensions") -out "$name.pem" "$@"
    elif [[ $(openssl req -help 2>&1) == *-x509v1* ]]; then
        openssl req -x509v1 -config /dev/null -in "$name.csr" "${signer[@]}" -out "$name.pem" "$@"
    else
        openssl x509 -req -in "$name.csr" "${signer[@]}" -out "$name.pem" "$@"
    fi
}

# ca, middle, leaf [EXTENSIONS [OPTION...]]. Each is signed by the one before it, as far as that exists.
ca() { cert ca ca "$CA;${1:-}" "${@:2}"; }
middle() { cert middle ca "$CA;${1:-}" "${@:2}"; }
leaf() {
    local issuer=ca
    [ ! -e middle.pem ] || issuer=middle
    cert leaf "$issuer" "subjectAltName=${SAN:-IP:127.0.0.1};${1:-}" "${@:2}"
}

present() { cat "${@/%/.pem}" > chain.pem; }
trust() { cat "${@/%/.pem}" > trusted.pem; }
rename() { mv "$1.pem" "$2.pem" && mv "$1.key" "$2.key"; }

# database OPTION...: runs `openssl ca`, whose index lists the serial number 7E57 as revoked.
database() {
    printf 'R\t491231000000Z\t200101000000Z\t7E57\tunknown\t/CN=revoked\n' > index
    echo 01 | tee serial > crlnumber
    printf '%s\n' '[ca]' default_ca=own '[own]' database=index serial=serial crlnumber=crlnumber new_certs_dir=. \
        default_md=sha256 policy=any '[any]' commonName=supplied > ca.cnf
    openssl ca -batch -config ca.cnf -cert ca.pem -keyfile ca.key "$@"
}

# with_cfssl ALGORITHM SIZE CA_NAME NAME HOSTS USAGES. The last two are the contents of JSON arrays.
with_cfssl() {
    local request='{"CN": "%s", "hosts": [%s], "key": {"algo": "'$1'", "size": '$2'}, "names": [{"O": "'$id'"}]}'
    echo '{"signing": {"default": {"expiry": "8760h", "usages": ["signing", "key encipherment", '"$6"']}}}' > config.json
    # shellcheck disable=SC2059 # The template is the format.
    printf "$request" "$3" '' | cfssl gencert -initca - | cfssljson -bare ca
    # shellcheck disable=SC2059
    printf "$request" "$4" "$5" | cfssl gencert -ca ca.pem -ca-key ca-key.pem -config config.json - | cfssljson -bare leaf
    mv leaf-key.pem leaf.key
}

# with_kubeadm ALGORITHM NAME
with_kubeadm() {
    cat > kubeadm.yaml << END
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
localAPIEndpoint: {advertiseAddress: 192.0.2.1}
nodeRegistration: {name: m1, criSocket: "unix://$PWD/none"}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
kubernetesVersion: v1.34.0
certificatesDir: $PWD
encryptionAlgorithm: $1
END
    for name in ca "$2"; do "$KUBEADM" init phase certs "etcd-$name" --config kubeadm.yaml; done
    mv etcd/ca.crt ca.pem && mv "etcd/$2.crt" leaf.pem && mv "etcd/$2.key" leaf.key
}

# like_cert_manager TYPE [EXTENSIONS]. Imitates its CA issuer (pkg/util/pki/certificatetemplate.go) for a Certificate
# without a commonName: an empty subject, critical SANs, the default usages, and no subject key ID.
like_cert_manager() {
    local usage=keyUsage=critical,digitalSignature,keyEncipherment
    key ca "$1" && key leaf "$1"
    ca "$usage,keyCertSign"
    SUBJECT=/ SAN=critical,IP:127.0.0.1 leaf "$usage;basicConstraints=critical,CA:FALSE;subjectKeyIdentifier=none;${2:-}"
}

eval "$2"
[ -e trusted.pem ] || trust ca
[ -e chain.pem ] || [ ! -e middle.pem ] || present leaf middle
[ -e chain.pem ] || present leaf
