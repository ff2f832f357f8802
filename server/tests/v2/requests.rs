//! The requests that are sent to both servers, in order. `client::Line` describes the line format.

pub const TABLE: &str = r##"
# An empty store
GET /
GET
GET /?recursive=true&sorted=true
HEAD /
GET /foo
HEAD /foo
GET /nope/deep/er
GET /foo?quorum=true
DELETE /foo
DELETE /foo?recursive=true
PUT /foo?prevExist=true < value=x
PUT /foo?prevValue=a < value=x
PUT /foo?prevIndex=3 < value=x

# Set, get, replace
PUT /foo < value=bar
PUT /foo < value=bar2
GET /foo
GET /foo/
HEAD /foo
GET /foo?quorum=true
HEAD /foo?quorum=true
GET /foo?recursive=true
PUT /foo?value=query
PUT /foo?value=query < value=body
PUT /foo < value=first&value=second
PUT /foo
GET /foo
PUT /empty < value=
GET /empty
DELETE /empty

# Bodies: only forms are read, and only for two methods
PUT /type <application/json< {"value":"x"}
PUT /type <text/plain< value=x
PUT /type <APPLICATION/X-WWW-FORM-URLENCODED; charset=utf-8< value=x
PUT /type <application/x-www-form-urlencoded; charset< value=x
PUT /type?value=q <application/json< {}
DELETE /type < prevValue=wrong
GET /type

# Escaping and encodings
PUT /text < value=<b>%26amp;</b>
PUT /text < value=%3Cb%3E%26amp%3B%3C%2Fb%3E
PUT /text < value=a%22b%5Cc%2F
PUT /text < value=%00%01%08%09%0A%0B%0C%0D%1F%20%7F
PUT /text < value=%E2%80%A8%E2%80%A9%C3%A9%F0%9F%98%80
PUT /text < value=%FF%FE%C3%28
PUT /text < value=a+b%2Bc
PUT /text?noValueOnSuccess=true < value=x
GET /text?noValueOnSuccess=true
PUT /b%C3%BCcher < value=1
GET /b%C3%BCcher
PUT /a%2Fb < value=1
GET /a?sorted=true
PUT /sp%20ace+plus < value=1
GET /sp%20ace+plus
PUT /quest%3Fion%23 < value=1
GET /quest%3Fion%23
PUT /%22%3C%3E < value=1
GET /%22%3C%3E
PUT /nul%00 < value=1
GET /nul%00
PUT /%FF < value=1
GET /%FF
GET /nothing%3C%FF

# Malformed forms
PUT /form < value=%zz
PUT /form < value=%f
PUT /form < value=a;b=c
PUT /form?value=%zz
GET /form?x=%
GET /form?a=1;b=2
PUT /form < &&=&value=x&
PUT /form < value
GET /form?&&
DELETE /form

# Valid and invalid values of every parameter
GET /foo?recursive=1
GET /foo?recursive=t
GET /foo?recursive=TRUE
GET /foo?recursive=yes
GET /foo?recursive
GET /foo?recursive=
GET /foo?recursive=tRUE
GET /foo?sorted=x
GET /foo?sorted=F
GET /foo?wait=x
GET /foo?dir=x
GET /foo?dir=true
GET /foo?quorum=x
GET /foo?quorum=0
GET /foo?stream=x
GET /foo?stream=true
GET /foo?noValueOnSuccess=x
GET /foo?prevExist=x
GET /foo?prevExist=
GET /foo?refresh=x
GET /foo?refresh=true
GET /foo?refresh=true&ttl=5
GET /foo?ttl=x
GET /foo?ttl=
GET /foo?ttl=-1
GET /foo?ttl=1.5
GET /foo?ttl=+5
GET /foo?ttl=%205
GET /foo?ttl=18446744073709551616
GET /foo?prevIndex=x
GET /foo?prevIndex=
GET /foo?prevIndex=-1
GET /foo?waitIndex=x
GET /foo?waitIndex=
GET /foo?prevValue=
GET /foo?prevValue=x
GET /foo?unknown=x
PUT /foo?wait=true < value=x
DELETE /foo?wait=true
POST /foo?wait=true
HEAD /foo?wait=true
HEAD /foo?recursive=x
PUT /foo?prevIndex=x&recursive=x&ttl=x < value=x
PUT /foo?recursive=x&prevValue= < value=x
PUT /foo?prevValue=&ttl=x < value=x
PUT /foo?ttl=x&prevExist=x < value=x
PUT /foo?refresh=true < value=x
PUT /foo?refresh=true&ttl=5 < value=x
PUT /foo?refresh=x&ttl=5

# Create
PUT /new?prevExist=false < value=1
PUT /new?prevExist=false < value=2
PUT /new?prevExist=false&prevValue=1 < value=2
PUT /new?prevExist=false&prevIndex=1 < value=2
PUT /new2?prevExist=false&prevValue=1 < value=2
PUT /new3?prevExist=false&noValueOnSuccess=true < value=2
PUT /new/below?prevExist=false < value=2
GET /new/below
GET /new/below/more
DELETE /new/below
PUT /new/below < value=2
PUT /new/below?prevExist=true < value=2
PUT /new/below?prevValue=1 < value=2
DELETE /new2
DELETE /new3

# Update
PUT /new?prevExist=true < value=3
PUT /new?prevExist=true
PUT /new?prevExist=true&noValueOnSuccess=true < value=4
PUT /missing?prevExist=true < value=3
PUT /missing/deeper?prevExist=true < value=3
GET /new

# Compare and swap
PUT /cas < value=one
PUT /cas?prevValue=one < value=two
PUT /cas?prevValue=one < value=three
PUT /cas?prevValue=two&prevExist=true < value=three
PUT /cas?prevIndex=1 < value=four
PUT /cas?prevIndex=99999999999 < value=four
PUT /cas?prevIndex=0 < value=four
PUT /cas?prevIndex=0&prevExist=true < value=four
PUT /cas?prevValue=five&prevIndex=1 < value=six
PUT /cas?prevValue=four&prevIndex=1 < value=six
PUT /cas?prevValue=%3C%26%FF < value=six
PUT /cas?prevValue=four&noValueOnSuccess=true < value=six
PUT /cas?prevValue=six
PUT /cas < value=seven&prevValue=x
PUT /cas < value=seven&prevExist=true
PUT /nocas?prevValue=x < value=y
PUT /nocas/deep?prevIndex=1 < value=y
PUT /cas/below?prevValue=x < value=y

# Compare and delete
DELETE /cas?prevValue=wrong
DELETE /cas?prevIndex=1
DELETE /cas?prevValue=wrong&prevIndex=1
DELETE /cas?prevValue=
DELETE /cas?prevValue=seven
DELETE /cas?prevValue=seven
PUT /cad < value=1
DELETE /cad?prevValue=1&recursive=true
PUT /cad < value=1
DELETE /cad?prevIndex=0
PUT /cad < value=1
DELETE /cad?prevValue=1&noValueOnSuccess=true

# Directories
PUT /dir?dir=true
PUT /dir?dir=true
PUT /dir?dir=true&prevExist=false
PUT /dir?dir=true&prevExist=true
PUT /dir < value=x
PUT /dir
PUT /dir?prevExist=false < value=x
PUT /dir?prevExist=true < value=x
PUT /dir?prevExist=true
PUT /dir?prevValue=x < value=x
PUT /dir?prevIndex=5 < value=x
GET /dir
GET /dir?recursive=true
DELETE /dir
DELETE /dir?prevValue=x
DELETE /dir?prevIndex=5&recursive=true
DELETE /dir?dir=true
GET /dir
PUT /dir2?dir=true < value=ignored
PUT /dir2/a < value=1
PUT /dir2/b < value=2
PUT /dir2/c/d/e < value=3
GET /dir2?sorted=true
GET /dir2?recursive=true&sorted=true
GET /dir2/c
GET /dir2/c?recursive=true
GET /dir2/c/d/e/f
HEAD /dir2?recursive=true&sorted=true
DELETE /dir2
DELETE /dir2?dir=true
DELETE /dir2/c?dir=true
DELETE /dir2/a?dir=true
DELETE /dir2/b?recursive=true
PUT /dir2/c/d/e?dir=true
PUT /dir2/c/d/e/f < value=4
GET /dir2?recursive=true
DELETE /dir2?recursive=true
DELETE /dir2?recursive=true
GET /dir2
PUT /dir3/?dir=true
PUT /dir3/x/ < value=1
GET /dir3/
DELETE /dir3/?recursive=true&dir=false

# The root
PUT / < value=x
PUT /?dir=true
PUT /?prevExist=true&dir=true
PUT /?prevExist=false&dir=true
PUT /?prevValue=x < value=x
DELETE /
DELETE /?recursive=true
DELETE /?dir=true
DELETE /?prevValue=x
PUT < value=x

# Hidden keys
PUT /_hidden < value=1
GET /_hidden
PUT /h/_x < value=1
PUT /h/_y/z < value=1
GET /h
GET /h?recursive=true
GET /h/_y
GET /h/_y?recursive=true
DELETE /h?dir=true
PUT /h/seen < value=1
GET /h?recursive=true&sorted=true
DELETE /h?recursive=true
DELETE /_hidden

# In-order keys
POST /queue < value=job1
POST /queue < value=job2
POST /queue?dir=true
POST /queue?prevExist=true&prevValue=x < value=job3
POST /queue?noValueOnSuccess=true < value=job4
POST /queue/ < value=job5&ttl=100
POST /queue
GET /queue?sorted=true
GET /queue?sorted=true&recursive=true
POST /foo < value=x
POST /queue/sub/way < value=x
DELETE /queue?recursive=true
POST <application/json< {"a":1}

# TTLs
PUT /ttl?ttl=100 < value=1
GET /ttl
PUT /ttl < value=2&ttl=100
PUT /ttl?ttl= < value=3
GET /ttl
PUT /ttl?prevExist=true&ttl=100 < value=4
PUT /ttl?prevValue=4&ttl=100 < value=5
PUT /ttl?prevExist=true&ttl=200&refresh=true
GET /ttl
PUT /ttl?ttl=200&refresh=true
PUT /ttl?ttl=200&refresh=true&value=
PUT /ttl?ttl=200&refresh=true&prevValue=5
PUT /ttl?ttl=200&refresh=true&prevValue=6
PUT /ttl?ttl=200&refresh=false < value=7
PUT /ttl?ttl=200&refresh=true&prevExist=false
PUT /noway?ttl=200&refresh=true
PUT /noway?ttl=200&refresh=true&prevExist=true
PUT /noway?ttl=200&refresh=true&prevExist=false
PUT /ttl?prevExist=true < value=8
GET /ttl
PUT /ttldir?dir=true&ttl=100
PUT /ttldir/x < value=1
GET /ttldir
GET /?sorted=true
PUT /ttldir?prevExist=true&ttl=200
PUT /ttldir?prevExist=true&ttl=200&refresh=true
PUT /ttldir?ttl=200&refresh=true
PUT /ttldir?prevExist=true
GET /ttldir
DELETE /ttldir?recursive=true
PUT /ttl?ttl=100 < value=9
DELETE /ttl
PUT /far?ttl=99999999999 < value=1
PUT /far?ttl=5000000000 < value=1
DELETE /far

# Paths and methods
GET ~/v2
GET ~/v2/
GET ~/v2/keysfoo
GET ~/v2/key
GET ~/v2/stats
GET ~/v2/stats/
GET ~/v2/stats/nope
GET ~/v2/machines/
GET ~/v1/keys
GET ~/v2/keys//foo
GET ~/v2/keys/./foo
GET ~/v2/keys/a/../foo?recursive=true&x=%20
GET ~/v2/keys/foo/.
GET ~/v2/keys/a%2F%2Fb
GET ~/v2/keys/../../x%20y%3Bz'
HEAD ~/v2/keys//foo
PUT ~/v2/keys//foo < value=1
POST ~/v2/keys//foo < value=1
DELETE ~/v2/keys//foo
PATCH /foo < value=1
OPTIONS /foo
TRACE /foo
PUT ~/v2/machines
DELETE ~/v2/machines
POST ~/v2/stats/self
POST ~/v2/stats/store
HEAD ~/v2/members
PATCH ~/v2/members
HEAD ~/v2/stats/self

# Members
GET ~/v2/members/nope
GET ~/v2/members/1234
DELETE ~/v2/members
DELETE ~/v2/members/
PUT ~/v2/members <application/json< {}
DELETE ~/v2/members/nope
DELETE ~/v2/members/1234
DELETE ~/v2/members/0001234
POST ~/v2/members < peerURLs=x
POST ~/v2/members <application/json< 
POST ~/v2/members <application/json< {"peerURLs":[]}
POST ~/v2/members <application/json< {"peerURLs":["x"]}
POST ~/v2/members <application/json< {"peerURLs":["ftp://127.0.0.1:1"]}
POST ~/v2/members <application/json< {"peerURLs":["http://127.0.0.1"]}
POST ~/v2/members <application/json< {"peerURLs":["http://127.0.0.1:1/x"]}
PUT ~/v2/members/1234 <application/json< {"peerURLs":["http://127.0.0.1:1"]}
PUT ~/v2/members/nope <application/json< {"peerURLs":["http://127.0.0.1:1"]}
PUT ~/v2/members/1234 <application/json< {"peerURLs":[]}

# The final state
GET /?recursive=true&sorted=true
"##;
