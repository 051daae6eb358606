packages='php-fpm libfcgi-bin' name=php-fpm unit=php8.2-fpm directory=/etc/php/8.2/fpm file=/etc/php/8.2/fpm/pool.d/www.conf
check='php-fpm8.2 -t'
line='env[NUMBER] = @' typo='pm.max_childs = 9'
prepare() { echo '<?php echo getenv("NUMBER");' >/srv/probe.php; }
probe() { SCRIPT_FILENAME=/srv/probe.php REQUEST_METHOD=GET cgi-fcgi -bind -connect /run/php/php8.2-fpm.sock | tail -n 1; }
