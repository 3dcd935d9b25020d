# The registration of an LwM2M device.

# lwm2m HOST PATH OPTION... : prints the packets of a POST of the device.
lwm2m() { $NET exec cli coap-client-openssl -v 6 -B 10 -p 56830 -m post "${@:3}" "coap://$1.emqx.io/$2"; }

write_registration() {
	says "loaded successfully" ctl s1 plugins load emqx_lwm2m
	comes_to_say c:2.01 lwm2m s1 "rd?ep=gauge&lwm2m=1.0&lt=$((10 * AGE))" -e '</3/0>'
	until_ok 30 grep -rqaF gauge "$DIR/s1/data/store"
}

check_registration() {
	comes_to_say 'lwm2m/gauge/dn/#' ctl s1 routes list
	comes_to_say c:2.04 lwm2m s1 rd/gauge
}
