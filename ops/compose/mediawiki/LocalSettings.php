<?php
// Settings of the installer, and Kask as session store. docker-compose.yml sets the variables.
$wiki = getenv();
require "{$wiki['WIKI_DIRECTORY']}/LocalSettings.php";

$wgServer = 'http://' . ( $_SERVER['HTTP_HOST'] ?? 'localhost' );
$wgCacheDirectory = "{$wiki['WIKI_DIRECTORY']}/cache";
$wgMainCacheType = CACHE_DB;

wfLoadExtension( 'Kask', "{$wiki['WIKI_EXTENSION']}/extension.json" );
$wgObjectCaches['sessions'] = [
	'class' => MediaWiki\Extension\Kask\KaskBagOStuff::class,
	'url' => $wiki['WIKI_SESSIONS_URL'],
	'hmac_key' => 'only for development, and no secret',
];
$wgSessionCacheType = 'sessions';
$wgObjectCacheSessionExpiry = 86400;
