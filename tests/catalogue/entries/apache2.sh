packages=apache2 name=apache2 file=/etc/apache2/apache2.conf
line='Redirect /probe /@' typo='Redirct /a /b'
probe() { curl -sm 2 -o /dev/null -w '%{redirect_url}' localhost/probe; }
